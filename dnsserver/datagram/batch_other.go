//go:build !linux

package datagram

import "errors"

// canShare reports whether the kernel balances traffic between sockets on one address. Systems such
// as macOS allow sharing but deliver everything to the last socket.
const canShare = false

func reusePort(int) error { return errors.ErrUnsupported }

// Batch returns a new Batch for use by one goroutine.
func (s *Socket) Batch() Batch { return &single{socket: s} }
