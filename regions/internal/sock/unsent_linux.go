package sock

import "golang.org/x/sys/unix"

// maxUnsent is how many bytes may wait in the kernel beyond those in flight. By default that is up to 4 MiB, and a
// blocked write goes on only when a third of it has been sent. A slow reader would then seem to have stalled.
const maxUnsent = 64 << 10

func limitUnsent(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent) // the default works too
}
