package link

import "time"

// Parcel is a packet under way.
type Parcel struct {
	At     time.Duration
	To     int // whom to hand it to
	Packet []byte
	order  uint64 // of those that arrive at one time, the first sent is first
}

// Flight is what is under way, by the time of arrival. It keeps the packets' bytes in
// buffers of its own, which it uses again. The zero Flight is empty; it is not safe for
// concurrent use.
type Flight struct {
	heap   []Parcel
	orders uint64
	bytes  int
	spare  [][]byte
}

// maxFlight bounds the bytes under way. Two cores move about 100 MB/s of full packets:
// 256 MiB are two and a half seconds of that, longer than any path's delay.
const maxFlight = 256 << 20

// Add takes a copy of a packet that arrives at a time. It reports false when there is too
// much under way already.
func (f *Flight) Add(packet []byte, to int, at time.Duration) bool {
	if f.bytes+len(packet) > maxFlight {
		return false
	}
	var buffer []byte
	if n := len(f.spare); n > 0 {
		buffer, f.spare = f.spare[n-1][:0], f.spare[:n-1]
	}
	f.bytes += len(packet)
	f.orders++
	f.heap = append(f.heap, Parcel{At: at, To: to, Packet: append(buffer, packet...), order: f.orders})
	f.up(len(f.heap) - 1)
	return true
}

// Next is when the next packet arrives; false if none is under way.
func (f *Flight) Next() (time.Duration, bool) {
	if len(f.heap) == 0 {
		return 0, false
	}
	return f.heap[0].At, true
}

// Due appends to into, up to its capacity, what has arrived by now, in order. The
// packets are the caller's until it gives them back by [Flight.Reuse].
func (f *Flight) Due(now time.Duration, into []Parcel) []Parcel {
	for len(f.heap) > 0 && f.heap[0].At <= now && len(into) < cap(into) {
		into = append(into, f.heap[0])
		last := len(f.heap) - 1
		f.heap[0], f.heap[last] = f.heap[last], Parcel{}
		f.heap = f.heap[:last]
		f.down(0)
	}
	return into
}

// maxSpare bounds the buffers that are kept for later, with 1,500 bytes each some 6 MB.
const maxSpare = 4096

// Reuse takes back packets that were delivered.
func (f *Flight) Reuse(parcels []Parcel) {
	for _, p := range parcels {
		f.bytes -= len(p.Packet)
		if len(f.spare) < maxSpare {
			f.spare = append(f.spare, p.Packet)
		}
	}
}

// The heap is written out: container/heap would allocate for each packet.

func (f *Flight) less(i, j int) bool {
	a, b := &f.heap[i], &f.heap[j]
	return a.At < b.At || (a.At == b.At && a.order < b.order)
}

func (f *Flight) up(i int) {
	for i > 0 {
		above := (i - 1) / 2
		if !f.less(i, above) {
			return
		}
		f.heap[i], f.heap[above] = f.heap[above], f.heap[i]
		i = above
	}
}

func (f *Flight) down(i int) {
	for {
		least := i
		for _, child := range [...]int{2*i + 1, 2*i + 2} {
			if child < len(f.heap) && f.less(child, least) {
				least = child
			}
		}
		if least == i {
			return
		}
		f.heap[i], f.heap[least] = f.heap[least], f.heap[i]
		i = least
	}
}
