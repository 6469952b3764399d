package org.apache.kafka.controller;

/** Replaces a helper that the tests' jars lack. Tests only pass its constant to the controller, whose stand-in ignores it. */
public final class ControllerRequestContextUtil {
    public static final ControllerRequestContext ANONYMOUS_CONTEXT = null;
}
