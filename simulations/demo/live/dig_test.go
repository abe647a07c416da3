package live

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
)

// asDig is the environment variable that makes the test binary act as a minimal dig, for
// machines without one.
const asDig = "RHUMB_TEST_AS_DIG"

// dig implements "dig @ADDR -p PORT NAME TYPE [+subnet=NET] +short".
func dig(out io.Writer, args []string) error {
	var q dnstest.Query
	var port uint16
	for i := 0; i < len(args); i++ {
		var err error
		switch a := args[i]; {
		case strings.HasPrefix(a, "@"):
			var addr netip.Addr
			addr, err = netip.ParseAddr(a[1:])
			q.Server = netip.AddrPortFrom(addr, 0)
		case a == "-p":
			var n int
			i++
			n, err = strconv.Atoi(args[i])
			port = uint16(n)
		case strings.HasPrefix(a, "+subnet="):
			q.Subnet, err = netip.ParsePrefix(strings.TrimPrefix(a, "+subnet="))
		case strings.HasPrefix(a, "+"): // ignored
		case q.Name == "":
			q.Name = a
		default:
			q.Type = a
		}
		if err != nil {
			return err
		}
	}
	q.Server = netip.AddrPortFrom(q.Server.Addr(), port)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	reply, err := dnstest.Ask(ctx, q)
	if err != nil {
		return err
	}
	for _, a := range reply.Addrs {
		_, _ = fmt.Fprintln(out, a)
	}
	for _, s := range reply.TXT {
		_, _ = fmt.Fprintf(out, "%q\n", s)
	}
	return nil
}

// digPath returns a PATH that contains dig or its substitute.
func digPath(t *testing.T) string {
	t.Helper()
	path := os.Getenv("PATH")
	if at, err := exec.LookPath("dig"); err == nil {
		t.Logf("with %s", at)
		return path
	}
	t.Log("dig is not installed (Debian: dnsutils); using a substitute")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	text := fmt.Sprintf("#!/bin/sh\n%s=1 exec %q \"$@\"\n", asDig, self)
	if err := os.WriteFile(filepath.Join(dir, "dig"), []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir + string(os.PathListSeparator) + path
}
