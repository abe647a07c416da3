package spill

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
)

// linkToEU runs the probes of a link with a round trip of 70 ms, in virtual time.
type linkToEU struct {
	*Spiller
	now            time.Time
	bytesPerSecond float64 // 0 blocks the link
	probedBytes    int
}

func newLinkToEU(bytesPerSecond float64) *linkToEU {
	l := &linkToEU{Spiller: usAgent("us/a", known(nil)), now: epoch, bytesPerSecond: bytesPerSecond}
	l.run(10*time.Second, 0)
	return l
}

func (l *linkToEU) took(bytes int) time.Duration {
	return 70*time.Millisecond + seconds(float64(bytes)/l.bytesPerSecond)
}

// run lets time pass, while a request with a body of that size considers the link every second.
func (l *linkToEU) run(d time.Duration, bodyBytes int) {
	for end := l.now.Add(d); l.now.Before(end); l.now = l.now.Add(time.Second) {
		l.describe(bodyBytes)
		for _, p := range l.DueProbes(l.now) {
			l.probedBytes += p.Bytes
			if l.bytesPerSecond > 0 {
				l.now = l.now.Add(l.took(p.Bytes))
			}
			l.Probed(l.now, p, l.bytesPerSecond > 0)
		}
	}
}

func withBody(bytes int) core.Query {
	return core.Query{Request: core.Request{Model: "llama"}, BodyBytes: bytes}
}

func (l *linkToEU) describe(bodyBytes int) soonest.Region {
	return describeEU(l.Spiller, l.now, withBody(bodyBytes))
}

func (l *linkToEU) wantUpload(t *testing.T, when string, bodyBytes int, want time.Duration) {
	t.Helper()
	if got := l.describe(bodyBytes).Upload; (got - want).Abs() > want/10 {
		t.Errorf("%s: an upload of %d bytes takes %v, want %v", when, bodyBytes, got, want)
	}
}

func TestLinkIsTimedBeforeARequestNeedsIt(t *testing.T) {
	for rate, isSlow := range map[float64]bool{100e3: true, 1e6: false, 100e6: false} {
		l := newLinkToEU(rate)
		l.wantUpload(t, "idle", 1e6, seconds(1e6/rate))
		if got := l.Links(l.now); (len(got) == 1) != isSlow {
			t.Errorf("%v bytes a second: reported %+v", rate, got)
		}
	}
}

func TestAnIdleLinkIsTimedRarely(t *testing.T) {
	l := newLinkToEU(100e6)
	if l.run(time.Hour, 0); l.probedBytes > 3*ProbeBytes {
		t.Errorf("probes sent %d bytes", l.probedBytes)
	}
}

func TestAnIdleLinkIsReportedWhileItIsSlow(t *testing.T) {
	l := newLinkToEU(100e6)
	l.bytesPerSecond = 100e3
	if l.run(retimeSpacing+time.Minute, 0); len(l.Links(l.now)) != 1 {
		t.Errorf("reported %+v", l.Links(l.now))
	}
	l.bytesPerSecond = 100e6
	if l.run(retimeUnused+time.Minute, 0); l.Links(l.now) != nil {
		t.Errorf("after the repair: reported %+v", l.Links(l.now))
	}
}

func TestUnfinishedUploadsCount(t *testing.T) {
	l := newLinkToEU(10e6)
	lease, _ := l.Spill(l.now, withBody(1e6), false)
	l.wantUpload(t, "beside another", 1e6, 200*time.Millisecond)
	l.now = l.now.Add(5 * time.Second)
	l.wantUpload(t, "behind a late one", 1e6, 5*time.Second)
	if got := l.describe(0).Requests; got != 11 {
		t.Errorf("the region has %v requests, although its report cannot include the upload", got)
	}
	lease.Uploaded(l.now)
	l.now = l.now.Add(5 * time.Second)
	if got := l.describe(0).Requests; got != 10 {
		t.Errorf("the region has %v requests, although its report includes the upload", got)
	}
}

func TestASlowLinkIsFoundAgainWithoutUsers(t *testing.T) {
	l := newLinkToEU(10e6)
	l.bytesPerSecond = 100e3
	for range 2 {
		lease, _ := l.Spill(l.now, withBody(400e3), false)
		l.now = l.now.Add(l.took(400e3))
		lease.Uploaded(l.now)
		lease.Done(l.now, core.Outcome{End: core.EndServed})
	}
	l.wantUpload(t, "after two slow uploads", 400e3, 4*time.Second)
	l.probedBytes = 0
	if l.run(10*time.Minute, 400e3); float64(l.probedBytes) > 600*l.bytesPerSecond/retimeFactor {
		t.Errorf("probes sent %d bytes", l.probedBytes)
	}
	l.bytesPerSecond = 10e6
	l.run(40*time.Second, 400e3)
	l.wantUpload(t, "after the repair", 400e3, 40*time.Millisecond)
	if got := l.Links(l.now); got != nil {
		t.Errorf("reported %+v", got)
	}
}

func TestAnAnswerWithoutAConfirmationIsNoUploadTime(t *testing.T) {
	l := newLinkToEU(10e6)
	for range 3 {
		lease, _ := l.Spill(l.now, withBody(1e6), false)
		l.now = l.now.Add(time.Minute)
		lease.Done(l.now, core.Outcome{End: core.EndServed})
		l.describe(0) // renews the row
	}
	l.Spill(l.now, withBody(1e6), false)
	l.now = l.now.Add(time.Minute)
	l.wantUpload(t, "a peer that no longer confirms", 1e6, 100*time.Millisecond)
}

func TestABlockedLinkIsAvoidedUntilAProbeGetsThrough(t *testing.T) {
	l := newLinkToEU(10e6)
	l.bytesPerSecond = 0
	l.run(10*time.Minute, 0)
	if got := l.Links(l.now); len(got) != 1 || !got[0].Blocked || l.describe(0).ID != "" {
		t.Errorf("reported %+v, and offered %+v", got, l.describe(0))
	}
	l.bytesPerSecond = 10e6
	l.run(lostPause+2*time.Second, 0)
	if got := l.Links(l.now); got != nil || !l.describe(0).IsHelper {
		t.Errorf("after the repair: reported %+v, and offered %+v", got, l.describe(0))
	}
}

func TestOnlyACheapUploadIsPortable(t *testing.T) {
	for _, c := range []struct {
		bytesPerSecond float64
		bodyBytes      int
		want           bool
	}{{100e6, 20e6, true}, {1e6, 3e6, false}, {100e3, 400e3, false}, {100e3, 2000, true}, {0, 2000, false}} {
		l := newLinkToEU(c.bytesPerSecond)
		models, req := []core.ModelStatus{{Name: "llama"}}, withBody(c.bodyBytes)
		l.DescribeTraffic(l.now, models)
		for range 20 {
			l.CountRequest(l.now, &req, soonest.Sample{CanForward: true})
		}
		if l.DescribeTraffic(l.now, models); models[0].CanForward != c.want {
			t.Errorf("%+v: portable is %t", c, models[0].CanForward)
		}
	}
}

func TestPortableRequestsReachMostOfTheTargetsPods(t *testing.T) {
	for farPods, want := range map[uint16]bool{1: true, 20: false} {
		l, far := newLinkToEU(10e6), helper("ap")
		far.Status.Pods.Ready = farPods
		l.Heard(l.now, rowFrom("us", "llama", helper("eu"), far))
		l.Probed(l.now.Add(10*time.Second), Probe{Region: "ap", Bytes: ProbeBytes, Sent: l.now}, true)
		models, req := []core.ModelStatus{{Name: "llama"}}, withBody(400e3)
		l.DescribeTraffic(l.now, models)
		for range 20 {
			l.CountRequest(l.now, &req, soonest.Sample{CanForward: true})
		}
		if l.DescribeTraffic(l.now, models); models[0].CanForward != want {
			t.Errorf("with %d pods behind a slow link, portable is %t", farPods, models[0].CanForward)
		}
	}
}

func TestAShortFailureBlocksNoLink(t *testing.T) {
	l := newLinkToEU(10e6)
	for range 3 {
		lease, _ := l.Spill(l.now, withBody(0), false)
		lease.Done(l.now, core.Outcome{End: core.EndPodLost})
		l.bytesPerSecond = 0
		if l.run(blockedAfter-time.Second, 0); l.Links(l.now) != nil {
			t.Errorf("reported %+v", l.Links(l.now))
		}
		l.bytesPerSecond = 10e6
		l.run(5*time.Second, 0)
	}
}

func TestChecksDoNotGrowWithTheNumberOfLinks(t *testing.T) {
	for _, links := range []int{4, 19} {
		s, row, checks := usAgent("us/a", known(nil)), rowFrom("us", "llama"), map[core.RegionID]int{}
		for i := range links {
			row.Targets = append(row.Targets, room(core.RegionID(rune('a'+i)), 8))
		}
		for now := epoch; now.Before(epoch.Add(time.Hour)); now = now.Add(time.Second) {
			s.Heard(now, row)
			for _, p := range s.DueProbes(now) {
				checks[p.Region]++
				s.Probed(now, p, true)
			}
		}
		for _, to := range row.Targets {
			if got, want := checks[to.Region], int(time.Hour/checkSpacing)/links; got < want || got > want+1 {
				t.Errorf("with %d links, %s was probed %d times in an hour, want %d", links, to.Region, got, want)
			}
		}
	}
}
