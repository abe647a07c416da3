package gateway

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestOf(t *testing.T) {
	req := httptest.NewRequest(http.MethodPost, "/v2/models/llama/generate?x=1", http.NoBody)
	req.Header.Set("X-Session", "s1")
	req.Header.Set("Cookie", "other=o; user=u1; user=u2")
	client := netip.MustParseAddr("2001:db8::1")
	for text, want := range map[string]string{
		"": "", "header:x-session": "s1", "header:X-None": "", "cookie:user": "u1", "cookie:none": "", "key": "team-a",
		"uri": "/v2/models/llama/generate?x=1", "client": "2001:db8::1", "prompt": `"Once`,
	} {
		a, err := core.ParseAffinity(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := affinityOf(a, req, client, "team-a", []byte(`"Once`)); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
	if got := affinityOf(core.Affinity{By: "client"}, req, netip.Addr{}, "", nil); got != "" {
		t.Errorf("no address: %q", got)
	}
}
