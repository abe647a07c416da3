package proxy

import "sync/atomic"

// connection says what connection an attempt has obtained.
type connection uint8

const (
	noConn connection = iota
	newConn
	keptConn // it had served an earlier request
)

// reading says which part of the response an attempt waits for or reads.
type reading uint32

const (
	readingHead   reading = iota
	readingBody           // the headers have arrived
	readingEvents         // the body is read as a stream
)

// answered reports whether the response headers have arrived.
func (a *attempt) answered() bool { return a.reading.Load() != readingHead }

// readsEvents reports whether the response is being read as a stream.
func (a *attempt) readsEvents() bool { return a.reading.Load() == readingEvents }

// told is the gravest error that a destination has reported within its response.
type told uint8

const (
	toldNothing told = iota
	toldError        // one that the request may have caused
	toldSick         // one that suggests a failure of the engine
)

func (a *attempt) note(t told) { a.told = max(a.told, t) }

// lastRead says how the latest read of a response ended.
type lastRead uint8

const (
	endedLine lastRead = iota
	midLine            // inside an event's line, so that a colon does not begin a comment
	onlyComments
)

// after returns the state after a read that had more than comments.
func (r lastRead) after(p []byte) lastRead {
	switch {
	case len(p) == 0 && r == midLine:
		return midLine
	case len(p) == 0, p[len(p)-1] == '\n', p[len(p)-1] == '\r':
		return endedLine
	default:
		return midLine
	}
}

// departure says why an attempt is to leave its destination.
type departure uint32

const (
	staying      departure = iota
	moving                 // its pod is about to be stopped, so the stream is to interrupt itself
	copyDemanded           // its peer has asked for a copy; see peercopy.go
	abandoned              // it was canceled because its destination has stalled
)

// atomicEnum holds an enumeration that several goroutines use.
type atomicEnum[T ~uint32] struct{ value atomic.Uint32 }

func (e *atomicEnum[T]) Load() T   { return T(e.value.Load()) }
func (e *atomicEnum[T]) Store(v T) { e.value.Store(uint32(v)) }

func (e *atomicEnum[T]) CompareAndSwap(old, v T) bool {
	return e.value.CompareAndSwap(uint32(old), uint32(v))
}
