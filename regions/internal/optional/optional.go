// Package optional finds the methods that an implementation of a released interface may have beyond that interface.
package optional

// Or returns value if it implements the interface T, and otherwise the fallback.
func Or[T any](value any, fallback T) T {
	if own, ok := value.(T); ok {
		return own
	}
	return fallback
}
