package reload

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestACertificateIsReloadedFromItsMirror(t *testing.T) {
	defer func(dir string) { config.MirrorDir = dir }(config.MirrorDir)
	config.MirrorDir = t.TempDir()
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, agentFile)
		renew := func(serial int64) {
			r.Server("renewed", serial, noon, noon.Add(90*configtest.Day))
			for _, ext := range []string{".pem", ".key"} {
				mirror := config.MirrorOf(r.Path("hidden" + ext))
				if os.MkdirAll(filepath.Dir(mirror), 0o700) != nil || os.Rename(r.Path("renewed"+ext), mirror) != nil {
					t.Fatal("the mirror was not written")
				}
			}
		}
		r.watch()
		r.edit("cert_file: gateway.pem, key_file: gateway.key", "cert_file: hidden.pem, key_file: hidden.key")
		r.advance()
		r.wantReloads(0, 1)
		for i := range 2 { // the mirror appears, and then changes
			renew(int64(10 + i))
			r.advance()
			if len(r.applied) != i+1 || !strings.Contains(r.last(), "the content of agent.tls.cert_file") {
				t.Fatalf("%d reloads, and the log has %s", len(r.applied), r.last())
			}
		}
		r.Server("hidden", 20, noon, noon.Add(90*configtest.Day))
		r.advance()
		if got := r.applied[len(r.applied)-1].Agent.TLS.CertFile; got != r.Path("hidden.pem") {
			t.Errorf("it reads %s although it can open the original", got)
		}
	})
}
