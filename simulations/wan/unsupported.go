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

// fabric is Linux's.
type fabric struct{}

var errLinux = fmt.Errorf("wan: %w: network namespaces require Linux", errors.ErrUnsupported)

// Open is for Linux.
func Open(context.Context, Options) (*WAN, error) { return nil, errLinux }

// Close is for Linux.
func (w *WAN) Close() error { return errLinux }

// Run is for Linux.
func (w *WAN) Run(context.Context) error { return errLinux }

// Do is for Linux.
func (w *WAN) Do(string, func() error) error { return errLinux }

// Dial is for Linux.
func (w *WAN) Dial(context.Context, string, string, string) (net.Conn, error) { return nil, errLinux }

// Command is for Linux.
func (w *WAN) Command(string, string, ...string) *exec.Cmd { return &exec.Cmd{Err: errLinux} }

// Enter is for Linux.
func Enter(Site, netip.Addr, []string) error { return errLinux }
