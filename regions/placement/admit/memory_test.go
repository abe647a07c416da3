package admit_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

func TestAllModelsAndResourcesShareTheMemory(t *testing.T) {
	const each = 1 << 20
	for _, first := range []core.Resource{core.ForSlot, core.ForCache, core.ForLimit} {
		for _, key := range []string{"job", "other"} {
			o := admit.DefaultOptions()
			o.Memory = 10*each + each/2
			lines, evicted := admit.NewQueues(o), 0
			offer := func(req admit.Entry) bool {
				req.Memory = each
				ticket, _ := lines.Offer(noon, req, noon, func(time.Time, admit.QueueState) admit.TryResult { return admit.Wait }, func(time.Time, error) { evicted++ })
				return ticket != nil
			}
			queued := 0
			for offer(admit.Entry{Request: core.Request{Model: "stuck", Key: "job"}, Awaits: first}) {
				queued++
			}
			if !offer(admit.Entry{Request: core.Request{Model: llama, Key: key}}) || queued != 10 || evicted != 1 || lines.Memory() > o.Memory {
				t.Errorf("%d requests wait for a %v; %s evicted %d of them for another model, and %d bytes are held", queued, first, key, evicted, lines.Memory())
			}
		}
	}
}
