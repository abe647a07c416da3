package link

import "time"

// Parcel is a packet in flight.
type Parcel struct {
	At     time.Duration
	To     int // destination index
	Packet []byte
	seq    uint64 // send order, to break ties in At
}

// Flight is a priority queue of packets in flight, ordered by arrival time. It copies
// packets into pooled buffers. The zero value is empty. It is not safe for concurrent
// use.
type Flight struct {
	heap    []Parcel
	lastSeq uint64
	bytes   int
	spare   [][]byte
}

// maxFlight limits the bytes in flight. Two cores forward about 100 MB/s of full-size
// packets, so 256 MiB covers 2.5 s, more than any real path's delay.
const maxFlight = 256 << 20

// Add queues a copy of packet to arrive at the given time. It returns false if the queue
// is full.
func (f *Flight) Add(packet []byte, to int, at time.Duration) bool {
	if f.bytes+len(packet) > maxFlight {
		return false
	}
	var buffer []byte
	if n := len(f.spare); n > 0 {
		buffer, f.spare = f.spare[n-1][:0], f.spare[:n-1]
	}
	f.bytes += len(packet)
	f.lastSeq++
	f.heap = append(f.heap, Parcel{At: at, To: to, Packet: append(buffer, packet...), seq: f.lastSeq})
	f.up(len(f.heap) - 1)
	return true
}

// Next returns the next arrival time, or false if the queue is empty.
func (f *Flight) Next() (time.Duration, bool) {
	if len(f.heap) == 0 {
		return 0, false
	}
	return f.heap[0].At, true
}

// Due removes the packets whose arrival time has come and appends them, in order, to the given
// slice until it reaches its capacity. The caller owns them until it calls [Flight.Reuse].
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

// maxSpare limits the buffer pool to about 6 MB, at 1,500 bytes per buffer.
const maxSpare = 4096

// Reuse returns the buffers of delivered packets to the pool.
func (f *Flight) Reuse(parcels []Parcel) {
	for _, p := range parcels {
		f.bytes -= len(p.Packet)
		if len(f.spare) < maxSpare {
			f.spare = append(f.spare, p.Packet)
		}
	}
}

// The heap is implemented here because container/heap would allocate for each packet.

func (f *Flight) less(i, j int) bool {
	a, b := &f.heap[i], &f.heap[j]
	return a.At < b.At || (a.At == b.At && a.seq < b.seq)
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
