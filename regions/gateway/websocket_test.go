package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestWebSocketsGet426(t *testing.T) {
	g := gateway.New(gateway.Options{Forward: &recordingForwarder{}})
	for _, c := range []struct {
		path, upgrade string
		status        int
	}{
		{"/v1/responses", "websocket", 426},
		{"/v1/realtime", "WebSocket", 426},
		{"/v1/responses", "h2c", 405},
		{"/v2/health/live", "websocket", 200}, // some proxies add the header to every request
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, c.path, nil)
		r.Header.Set("Connection", "Upgrade")
		r.Header.Set("Upgrade", c.upgrade)
		if g.ServeHTTP(w, r); w.Code != c.status {
			t.Errorf("%+v: got %d", c, w.Code)
		}
	}
}
