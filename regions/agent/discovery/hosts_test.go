package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func namedPod(host string) core.Pod {
	return core.Pod{
		ID: core.PodID(host), Host: host, Models: []core.PodModel{{Name: core.AnyModel}},
		OpenAI: netip.AddrPortFrom(netip.Addr{}, 9000), Metrics: netip.AddrPortFrom(netip.Addr{}, 8002),
	}
}

func TestHostNamesAreFollowed(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var zone, last sync.Map
		lookup := func(ctx context.Context, _, host string) ([]netip.Addr, error) {
			switch answer, _ := zone.Load(host); answer {
			case nil:
				return nil, errors.New("no such host")
			case "hang":
				<-ctx.Done()
				return nil, ctx.Err()
			default:
				return []netip.Addr{netip.MustParseAddr(answer.(string))}, nil
			}
		}
		r := &hostResolver{journal: NewJournal("test"), lookup: lookup, emit: func(pods []core.Pod) {
			text := ""
			for _, p := range pods {
				text += fmt.Sprintf("%s=%s,%s ", p.ID, p.OpenAI, p.Metrics)
			}
			last.Store("pods", text)
		}}
		expect := func(step string, want any) {
			t.Helper()
			<-time.After(retryDelay) // virtual time
			synctest.Wait()
			if got, _ := last.Load("pods"); got != want {
				t.Errorf("%s: got %v, want %v", step, got, want)
			}
		}
		ctx, stop := context.WithCancel(t.Context())
		r.set(ctx, []core.Pod{namedPod("a"), namedPod("b")})
		expect("no name exists", nil)
		zone.Store("a", "192.0.2.1")
		expect("one name exists", "a=192.0.2.1:9000,192.0.2.1:8002 ")
		zone.Store("b", "192.0.2.2")
		zone.Delete("a")
		expect("a lookup fails", "a=192.0.2.1:9000,192.0.2.1:8002 b=192.0.2.2:9000,192.0.2.2:8002 ")
		zone.Store("a", "hang")
		zone.Store("b", "192.0.2.3")
		expect("one moves while the other hangs", "a=192.0.2.1:9000,192.0.2.1:8002 b=192.0.2.3:9000,192.0.2.3:8002 ")
		r.set(ctx, []core.Pod{namedPod("a")})
		expect("one is removed", "a=192.0.2.1:9000,192.0.2.1:8002 ")
		stop()
		r.workers.Wait()
	})
}

func TestStaticPodsWithHostNames(t *testing.T) {
	if _, err := NewStatic([]core.Pod{namedPod("a"), namedPod("b")}); err != nil {
		t.Error(err)
	}
	twin, nameless := namedPod("a"), namedPod("b")
	twin.ID, nameless.Host = "twin", ""
	for _, p := range []core.Pod{twin, nameless} {
		if _, err := NewStatic([]core.Pod{namedPod("a"), p}); err == nil {
			t.Errorf("accepted %+v", p)
		}
	}
}
