package agent

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

func TestEachModelOnAStreamIsChecked(t *testing.T) {
	onlyLlama := keyring.Key{ID: "team", Models: []core.ModelName{"llama"}}
	for name, c := range map[string]struct {
		key            keyring.Key // from the second request on
		model, refusal string
	}{
		"allowed":           {keyring.Key{ID: "team"}, "mistral", ""},
		"alias":             {keyring.Key{ID: "team"}, "alias", ""},
		"unknown":           {keyring.Key{ID: "team"}, "absent", "NotFound"},
		"forbidden":         {onlyLlama, "mistral", "PermissionDenied"},
		"forbidden alias":   {onlyLlama, "alias", "PermissionDenied"},
		"revoked":           {keyring.Key{ID: "other"}, "mistral", "Unauthenticated"},
		"bound to a region": {keyring.Key{ID: "team", Regions: []core.RegionID{"us-east"}}, "mistral", "us-east only"},
		"over its limit":    {keyring.Key{ID: "team", Limits: quota.Limits{RequestsPerMinute: 1}}, "mistral", "ResourceExhausted"},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				m.count = 1
				o, pods := m.options("eu-west", "llama", "mistral")
				o.resumes(m.t)
				o.Keys, o.Standalone = ringWith(m.t, keyring.Key{ID: "team", Limits: c.key.Limits}), true
				o.Routes = []names.Route{{Name: "alias", Targets: []names.Target{{Model: "mistral", Weight: 1}}}}
				s := m.start(o, pods)
				o.Keys = ringWith(m.t, c.key)
				checkSecondRequest(m.t, s.streamAs(tokenOf("team")), func() error { return s.Reload(o) }, streamRequest(c.model, "second", "hi", 3), c.refusal)

				synctest.Wait()
				got, want := map[string]int64{}, map[string]int64{"llama": 1}
				if c.refusal == "" {
					want["mistral"] = 3
				}
				for _, row := range s.usageRows() {
					if row.Output > 0 {
						got[row.Model] += row.Output
					}
				}
				if !maps.Equal(got, want) {
					m.t.Errorf("billed output tokens: %v, want %v", got, want)
				}
			})
		})
	}
}

func TestUnusedModelDoesNotEndItsStream(t *testing.T) {
	for _, profile := range []bool{false, true} {
		inVirtualTime(t, func(m *members) {
			m.count = 1
			m.custom = true
			o, pods := m.options("eu-west", "llama", "mistral")
			if o.Standalone = true; profile {
				o.resumes(m.t)
			}
			o.Limits.Idle, o.Limits.Token = 2*time.Second, 2*time.Second
			s := m.start(o, pods)
			c := s.openGRPCStream()
			for _, model := range []string{"llama", "mistral", "mistral", "mistral", "mistral", "llama"} {
				s.wantPromptReply(c, streamRequest(model, "", "hi", 1))
				<-time.After(time.Second)
			}
			began := time.Now()
			if _, err := c.Recv(); err == nil || time.Since(began) > o.Limits.Idle {
				m.t.Errorf("with all models unused, the stream got %v after %v", err, time.Since(began))
			}
		})
	}
}
