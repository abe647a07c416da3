package proxy

import (
	"io"

	"github.com/prometheus/client_golang/prometheus"
)

// traffic returns the counter of the bytes that have been sent to the attempt's region, or received from it.
func (a *attempt) traffic(direction string) prometheus.Counter {
	return a.x.proxy.metrics.spilledBytes.WithLabelValues(string(a.x.req.Model), string(a.region), direction)
}

// countedBody is a request's body that counts the bytes which are read from it.
type countedBody struct {
	io.ReadCloser
	sent prometheus.Counter
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.sent.Add(float64(n))
	return n, err
}
