//go:build !linux

package wan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
)

// fabric has no resources on this platform.
type fabric struct{}

var errLinux = fmt.Errorf("wan: %w: network namespaces require Linux", errors.ErrUnsupported)

// Open is supported only on Linux.
func Open(context.Context, Options) (*WAN, error) { return nil, errLinux }

// Close is supported only on Linux.
func (w *WAN) Close() error { return errLinux }

// Run is supported only on Linux.
func (w *WAN) Run(context.Context) error { return errLinux }

// Do is supported only on Linux.
func (w *WAN) Do(string, func() error) error { return errLinux }

// Dial is supported only on Linux.
func (w *WAN) Dial(context.Context, string, string, string) (net.Conn, error) { return nil, errLinux }

// Command is supported only on Linux.
func (w *WAN) Command(string, string, ...string) *exec.Cmd { return &exec.Cmd{Err: errLinux} }

// Enter is supported only on Linux.
func Enter(Site, netip.Addr, []string) error { return errLinux }
