package answer

// RequestMemory returns the bytes of an Answer's own copies of its request.
func RequestMemory(a Answer) int64 {
	switch a := a.(type) {
	case *Events:
		return a.request.memoryWith(a.body) + int64(cap(a.asking))
	case *Object:
		return a.request.memoryWith(a.body)
	default: // the others pass the client's body on, or read it only once they have a pod
		return 0
	}
}

// memoryWith returns the bytes of the outline and of body, which may be the outline's own text.
func (o outline) memoryWith(body []byte) int64 {
	if len(body) > 0 && len(o.text) > 0 && &body[0] == &o.text[0] {
		body = nil
	}
	return int64(cap(o.text) + cap(body))
}
