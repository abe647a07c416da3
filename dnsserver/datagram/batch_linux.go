package datagram

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const canShare = true

func reusePort(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }

const (
	// most is how many messages are read and sent with one call. Twice as many save 1 % more, and
	// let the first wait for the last.
	most = 32
	// Room for messages begins at different places in cache lines and pages, so that the
	// first octets of all are in the cache at one time.
	apart = 64
	// behindAfter is for how long the queue must not have been empty until messages get the time
	// of their coming. Before, none can have waited longer; and stamps cost every packet of the
	// machine some percent.
	behindAfter = 100 * time.Millisecond
	// controlRoom holds where a message was sent to, and when it came.
	controlRoom = 96
	sourceRoom  = 40
)

// header is struct mmsghdr.
type header struct {
	unix.Msghdr
	size uint32
}

// many is a batch for recvmmsg and sendmmsg.
type many struct {
	socket   *Socket
	raw      syscall.RawConn
	messages [most]Message
	count    int
	failed   unix.Errno
	idle     bool                  // nothing was there at first
	empty    time.Time             // when last nothing was left
	stamped  bool                  // messages say when they came
	recv     func(fd uintptr) bool // made once: a closure at each call is memory at each call
	send     func(fd uintptr) bool

	in, out               [most]header
	inData, outData       [most]unix.Iovec
	names                 [most][unix.SizeofSockaddrInet6]byte
	controls              [most][controlRoom]byte
	sources               [most][sourceRoom]byte
	data                  [most][queryRoom + apart]byte
	buffers               [most][replyRoom + apart]byte
	sending, sent, unsent int
}

// Batch makes a batch for one goroutine.
func (s *Socket) Batch() Batch {
	if s.udp == nil {
		return &single{socket: s}
	}
	raw, err := s.udp.SyscallConn()
	if err != nil {
		return &single{socket: s}
	}
	b := &many{socket: s, raw: raw}
	b.recv, b.send = b.recvmmsg, b.sendmmsg
	for i := range b.in {
		b.inData[i].Base = &b.data[i][0]
		b.inData[i].SetLen(queryRoom)
		b.in[i].Iov, b.in[i].Name, b.in[i].Control = &b.inData[i], &b.names[i][0], &b.controls[i][0]
		b.in[i].SetIovlen(1)
		b.out[i].Iov = &b.outData[i]
		b.out[i].SetIovlen(1)
	}
	return b
}

// Read implements Batch.
func (b *many) Read() ([]Message, error) {
	b.failed, b.idle = 0, false
	if err := b.raw.Read(b.recv); err != nil {
		return nil, err
	}
	if b.failed != 0 {
		return nil, b.failed
	}
	now := time.Now()
	if b.idle || b.count < most || b.empty.IsZero() {
		b.empty = now
	}
	if behind := now.Sub(b.empty) > behindAfter; behind != b.stamped {
		b.stamp(behind)
	}
	for i := range b.count {
		m := &b.messages[i]
		m.Data, m.Buffer, m.Reply = b.data[i][:b.in[i].size], b.buffers[i][:replyRoom], nil
		m.From, m.Waited = b.from(i), 0
		b.out[i].Controllen = 0
		if b.in[i].Controllen == 0 {
			continue
		}
		if came := b.control(i); came != 0 {
			m.Waited = max(0, time.Duration(now.UnixNano()-came))
		}
	}
	return b.messages[:b.count], nil
}

// stamp has the kernel say when messages came, or not any more. It takes those that came before
// for new ones.
func (b *many) stamp(on bool) {
	value := 0
	if b.stamped = on; on {
		value = 1
	}
	_ = b.raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, value) })
}

func (b *many) recvmmsg(fd uintptr) bool {
	for i := range b.in {
		b.in[i].Namelen = unix.SizeofSockaddrInet6
		b.in[i].SetControllen(controlRoom)
	}
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(&b.in[0])), most, unix.MSG_DONTWAIT, 0, 0)
	if errno == unix.EAGAIN {
		b.idle = true
		return false
	}
	b.count, b.failed = int(n), errno
	return true
}

// from reads the address of a sender, struct sockaddr_in or sockaddr_in6.
func (b *many) from(i int) netip.AddrPort {
	name := &b.names[i]
	port := binary.BigEndian.Uint16(name[2:])
	if !b.socket.is6 {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(name[4:8])), port)
	}
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(name[8:24])), port)
}

// control reads what the kernel says of a message: when it came, in Unix nanoseconds, 0 if it does
// not say; and where it was sent to, from where the reply has to come.
func (b *many) control(i int) (stamp int64) {
	for rest := b.controls[i][:b.in[i].Controllen]; len(rest) >= unix.SizeofCmsghdr; {
		h := (*unix.Cmsghdr)(unsafe.Pointer(&rest[0]))
		data := rest[unix.CmsgLen(0):]
		switch {
		case h.Level == unix.SOL_SOCKET && h.Type == unix.SCM_TIMESTAMPNS:
			at := (*unix.Timespec)(unsafe.Pointer(&data[0]))
			stamp = at.Nano()
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO:
			to := (*unix.Inet4Pktinfo)(unsafe.Pointer(&data[0]))
			b.source(i, *h, unix.SizeofInet4Pktinfo, func(at unsafe.Pointer) { *(*unix.Inet4Pktinfo)(at) = unix.Inet4Pktinfo{Spec_dst: to.Addr} })
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO:
			to := *(*unix.Inet6Pktinfo)(unsafe.Pointer(&data[0]))
			if !netip.AddrFrom16(to.Addr).IsLinkLocalUnicast() {
				to.Ifindex = 0 // the way back may begin elsewhere
			}
			b.source(i, *h, unix.SizeofInet6Pktinfo, func(at unsafe.Pointer) { *(*unix.Inet6Pktinfo)(at) = to })
		}
		rest = rest[min(len(rest), unix.CmsgSpace(int(h.Len)-unix.CmsgLen(0))):]
	}
	return stamp
}

// source has the reply to a message say where it comes from.
func (b *many) source(i int, h unix.Cmsghdr, size int, write func(at unsafe.Pointer)) {
	h.SetLen(unix.CmsgLen(size))
	*(*unix.Cmsghdr)(unsafe.Pointer(&b.sources[i][0])) = h
	write(unsafe.Pointer(&b.sources[i][unix.CmsgLen(0)]))
	b.out[i].Control = &b.sources[i][0]
	b.out[i].SetControllen(unix.CmsgSpace(size))
}

// Send implements Batch.
func (b *many) Send(messages []Message) (unsent int) {
	b.sending, b.sent, b.unsent = 0, 0, 0
	for i := range messages {
		m := &messages[i]
		if len(m.Reply) == 0 {
			continue
		}
		// Those with a reply move up; each has its own address, and data of its own.
		to := &b.out[b.sending]
		if b.sending != i {
			to.Control, to.Controllen = b.out[i].Control, b.out[i].Controllen
		}
		to.Name, to.Namelen = &b.names[i][0], b.in[i].Namelen
		to.Iov.Base = &m.Reply[0]
		to.Iov.SetLen(len(m.Reply))
		b.sending++
	}
	if b.sending > 0 && b.raw.Write(b.send) != nil {
		b.unsent += b.sending - b.sent
	}
	return b.unsent
}

// Later implements Batch.
func (b *many) Later(i int) func(reply []byte) error {
	udp, to, source := b.socket.udp, b.messages[i].From, slices.Clone(b.sources[i][:b.out[i].Controllen])
	return func(reply []byte) error {
		_, _, err := udp.WriteMsgUDPAddrPort(reply, source, to)
		return err
	}
}

func (b *many) sendmmsg(fd uintptr) bool {
	for b.sent < b.sending {
		n, _, errno := unix.RawSyscall6(unix.SYS_SENDMMSG, fd, uintptr(unsafe.Pointer(&b.out[b.sent])), uintptr(b.sending-b.sent), unix.MSG_DONTWAIT, 0, 0)
		switch errno {
		case 0:
			b.sent += int(n)
		case unix.EAGAIN:
			return false
		default: // of the first; the others may do better
			b.sent++
			b.unsent++
		}
	}
	return true
}
