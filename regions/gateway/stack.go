package gateway

// growStack grows the calling goroutine's stack to the size that a request needs. Each HTTP/2 request
// gets a new goroutine, whose stack would otherwise be copied several times, with ever more frames on it.
//
//go:noinline
func growStack() {
	var frame [8 << 10]byte
	use(frame[:])
}

//go:noinline
func use([]byte) {}
