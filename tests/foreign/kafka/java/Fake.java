package quorumlog;

import java.util.HashMap;
import java.util.Map;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.mockito.stubbing.Answer;

/** Builds an object of one of Kafka's internal classes that has only some methods. A call of another one fails the test. */
public final class Fake<T> {
    private final Class<T> type;
    private final Map<String, Answer<?>> methods = new HashMap<>();

    private Fake(Class<T> type) {
        this.type = type;
    }

    public static <T> Fake<T> of(Class<T> type) {
        return new Fake<>(type).with("toString", call -> type.getSimpleName());
    }

    public Fake<T> with(String method, Answer<?> answer) {
        methods.put(method, answer);
        return this;
    }

    public T build() {
        return Mockito.mock(type, Mockito.withSettings().stubOnly().mockMaker(MockMakers.SUBCLASS).defaultAnswer(call -> {
            String name = call.getMethod().getName();
            if (name.contains("$default$")) { // the default of an argument in Scala
                return Mockito.RETURNS_DEFAULTS.answer(call);
            }
            if (!methods.containsKey(name)) {
                throw new NoSuchMethodError(type.getSimpleName() + "." + name + "()");
            }
            return methods.get(name).answer(call);
        }));
    }
}
