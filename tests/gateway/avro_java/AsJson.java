import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HexFormat;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;

/** Reads data of the given schema in hexadecimal digits from each line, and prints it in Avro's JSON encoding. */
public class AsJson {
    public static void main(String[] arguments) throws Exception {
        Schema schema = new Schema.Parser().parse(arguments[0]);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        Encoder encoder = EncoderFactory.get().jsonEncoder(schema, System.out);
        for (String line; (line = lines.readLine()) != null; ) {
            var decoder = DecoderFactory.get().binaryDecoder(HexFormat.of().parseHex(line), null);
            new GenericDatumWriter<Object>(schema).write(new GenericDatumReader<Object>(schema).read(null, decoder), encoder);
            encoder.flush();
        }
    }
}
