package engine

// IsSerial reports whether the named engine runs one request of a model at a time unless it is configured otherwise, and
// reports neither that setting nor its queue.
func IsSerial(name string) bool { return name == Ollama || name == LlamaCPPPython }
