package handover

import (
	"bytes"
	"iter"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/overlap"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCheckParent(t *testing.T) {
	for _, c := range []struct {
		pid                    int
		supervised, detach, ok bool
	}{{7, true, false, true}, {7, false, true, true}, {7, false, false, false}, {1, true, true, false}} {
		if err := checkParent(c.pid, c.supervised, c.detach); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAwaitQuiet(t *testing.T) {
	const limit = 10 * time.Minute
	for name, c := range map[string]struct{ busy, connected, want time.Duration }{
		"the clients leave":       {time.Second, time.Second, time.Second},
		"a connection stays idle": {time.Minute, time.Hour, time.Minute + quietTime},
		"a stream never ends":     {time.Hour, time.Hour, limit},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitQuiet(t.Context(), func() overlap.Activity {
				a := overlap.Activity{Limit: limit}
				if time.Since(began) < c.busy {
					a.Requests = 1
				}
				if time.Since(began) < c.connected {
					a.Connections = 1
				}
				return a
			})
			if took := time.Since(began); (took - c.want).Abs() > pollInterval {
				t.Errorf("%s: waited %v, want %v", name, took, c.want)
			}
		})
	}
}

// twoBackends is a gateway that must not be asked to give up its files.
type twoBackends struct{ overlap.Gateway }

func (twoBackends) Report(bool) overlap.Update { return servedBy(2) }
func (twoBackends) Merge(*overlap.Update)      {}
func (twoBackends) Activity() overlap.Activity { return overlap.Activity{} }

func (twoBackends) CacheSnapshot() iter.Seq[[]byte] {
	return slices.Values([][]byte{[]byte(`"hashes"`)})
}

func servedBy(backends int) (u overlap.Update) {
	if backends > 0 {
		u.Serving = map[core.ModelName]int{"m": backends}
	}
	return u
}

// linkTo returns a link to a process that answers with handle, or is stalled if that is nil.
func linkTo(t *testing.T, handle handler) *link {
	a, b := net.Pipe()
	ours, theirs := newLink(a, 7), newLink(b, 8)
	ours.start(nil)
	if handle != nil {
		theirs.start(handle)
	}
	t.Cleanup(ours.close)
	t.Cleanup(theirs.close)
	return ours
}

func TestAwaitBackends(t *testing.T) {
	const delay = 3 * time.Second
	for found, c := range []struct {
		took     time.Duration
		warnings int
		fails    bool
	}{{backendsWait, 0, true}, {backendsWait, 1, false}, {delay, 0, false}} {
		virtualtime.Test(t, func(t *testing.T) {
			p, began := &Process{host: Host{Gateway: twoBackends{}}}, time.Now()
			warnings, err := p.awaitBackends(t.Context(), linkTo(t, func(string, []byte) (any, error) {
				if time.Since(began) < delay {
					return servedBy(0), nil
				}
				return servedBy(found), nil
			}))
			if took := time.Since(began); took != c.took || len(warnings) != c.warnings || (err != nil) != c.fails {
				t.Errorf("%d backends: after %v: %q, %v", found, took, warnings, err)
			}
		})
	}
}

func TestOtherProcessIsStalled(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := &Process{host: Host{Gateway: twoBackends{}}, previous: linkTo(t, nil), other: linkTo(t, nil)}
		_, handOver := p.handOver(t.Context(), linkTo(t, nil))
		_, again := p.Restart(t.Context(), true)
		for want, err := range map[string]error{"not ready within 30s": handOver, "process 7 is still": again, "process 7, which": p.ReloadOther(t.Context())} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	})
}

func TestNewProcessStallsWhileItGetsTheHashes(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		next := linkTo(t, func(call string, body []byte) (any, error) {
			if call == callVersion {
				return "v1", nil
			}
			if bytes.Contains(body, []byte("hashes")) {
				<-t.Context().Done()
			}
			return servedBy(2), nil
		})
		p := &Process{host: Host{Gateway: twoBackends{}}}
		if _, err := p.handOver(t.Context(), next); err == nil || !strings.Contains(err.Error(), "not ready within 30s") {
			t.Errorf("got %v, want a timeout", err)
		}
		if current, _ := p.state(); current != serving {
			t.Errorf("the old process has entered phase %d", current)
		}
	})
}
