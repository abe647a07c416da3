package sock

import "syscall"

// tcpNotSentLowat is TCP_NOTSENT_LOWAT, which package syscall lacks.
const tcpNotSentLowat = 25

// maxUnsent is how many bytes may wait in the kernel beyond those in flight. By default that is up to 4 MiB, and a
// blocked write goes on only when a third of it has been sent. A slow reader would then seem to have stalled.
const maxUnsent = 64 << 10

func limitUnsent(fd uintptr) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpNotSentLowat, maxUnsent) // the default works too
}
