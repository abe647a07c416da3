//go:build !linux

package datagram

import "errors"

// canShare says whether the kernel divides clients among sockets of one address. Systems that let
// sockets share one without, as macOS does, give all to the last.
const canShare = false

func reusePort(int) error { return errors.ErrUnsupported }

// Batch makes a batch for one goroutine.
func (s *Socket) Batch() Batch { return &single{socket: s} }
