package node

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// awaitResponse waits for a response with the given status whose body contains text.
func awaitResponse(t *testing.T, url string, status int, text string) {
	t.Helper()
	rhumbtest.Eventually(t, 2*time.Minute, func() bool {
		res, body := get(t, url)
		return res.StatusCode == status && strings.Contains(body, text)
	}, url+" returns "+text)
}

func TestUnusableJournalDoesNotStopRouting(t *testing.T) {
	t.Parallel()
	damaged := filepath.Join(t.TempDir(), "journal")
	if err := os.WriteFile(damaged, make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, path := range map[string]string{"damaged": damaged, "unwritable": filepath.Join(t.TempDir(), "missing", "journal")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMembers(t)
			o := m.options()
			o.Journal = path
			o.JournalSize = 1 << 20
			d := m.director(o)
			m.agent("eu-west", dublin, serves("llama", 24, 2))
			awaitResponse(t, d.adminURL()+"/api/v1/explain?client=81.2.69.160&model=llama", http.StatusOK, "eu-west")
		})
	}
}

func TestHealthzFailsWhileThePlanningLoopIsStalled(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	resume := make(chan struct{})
	release := sync.OnceFunc(func() { close(resume) })
	defer release()
	o.OnPlan = func(c controller.Change) {
		if len(c.Table.Regions) > 0 {
			<-resume
		}
	}
	d := m.director(o)
	awaitResponse(t, d.adminURL()+"/healthz?live", http.StatusOK, "ok")
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	awaitResponse(t, d.adminURL()+"/healthz", http.StatusServiceUnavailable, "has not advanced")
	release()
	awaitResponse(t, d.adminURL()+"/healthz", http.StatusOK, "ok")
}
