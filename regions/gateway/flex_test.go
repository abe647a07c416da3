package gateway_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestFlexTierMeansLow(t *testing.T) {
	pods := &echo{}
	d := open(t, func(o *gateway.Options) { o.Forward = pods })
	for _, c := range []struct {
		member  string
		headers []string
		class   core.Class
		wait    time.Duration
	}{
		{`"service_tier":"flex"`, nil, core.ClassLow, 9 * time.Minute},
		{`"service_tier":"flex"`, []string{"Rhumb-Max-Wait", "5"}, core.ClassLow, 5 * time.Second},
		{`"service_tier":"priority"`, nil, core.ClassNormal, 0},
		{`"metadata":{"service_tier":"flex"}`, nil, core.ClassNormal, 0},
	} {
		status, text := d.post("/v1/chat/completions", strings.NewReader(`{"model":"llama",`+c.member+`}`), c.headers...)
		if got := pods.last(); status != http.StatusOK || got.Class != c.class || got.MaxWait != c.wait {
			t.Errorf("%+v: %d %s, class %v, wait %v", c, status, text, got.Class, got.MaxWait)
		}
	}
}
