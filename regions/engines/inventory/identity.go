package inventory

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// Triton reports no ID of its process. But each of its ports shows how many requests each model has served, and for how
// many microseconds they were queued, which no two servers have in common for long.

// counters holds those two numbers for each model of a server.
type counters map[core.ModelName]modelCounters

type modelCounters struct{ served, queuedMicros int64 }

func (c counters) add(name core.ModelName, served, queuedNanos uint64) {
	c[name] = modelCounters{c[name].served + int64(served), c[name].queuedMicros + int64(queuedNanos/1000)}
}

// match says whether two ports belong to one server.
type match uint8

const (
	unmatched match = iota
	alike           // they agree, as would two unused servers with the same models
	identical
)

// minQueuedMicros is the mean time in a queue above which its sum tells servers apart. An ensemble's is about zero.
const minQueuedMicros = 10

// matchOf compares the counters of a port with those that a server had before and after they were read.
// One model is proof, because reloading another resets its statistics but not its metrics.
func matchOf(before, port, after counters) match {
	agreeing := 0
	for name, got := range port {
		least, listed := before[name]
		most := after[name]
		rounding := got.served // the metrics round each request's time down
		switch {
		case !listed, got.served < least.served, got.served > most.served:
		case got.queuedMicros < least.queuedMicros-rounding, got.queuedMicros > most.queuedMicros+rounding:
		case least.served > 0 && got.queuedMicros > got.served*minQueuedMicros:
			return identical
		default:
			agreeing++
		}
	}
	if agreeing > 0 && agreeing == len(port) && agreeing == len(before) {
		return alike
	}
	return unmatched
}

// readHTTPCounters reads the counters on a pod's own port.
func (inv *Inventory) readHTTPCounters(ctx context.Context, at netip.AddrPort) (counters, error) {
	body, err := inv.get(ctx, at, modelstats.Path)
	if err != nil {
		return nil, err
	}
	report, err := modelstats.Parse(body)
	c := counters{}
	for _, m := range report.Models {
		c.add(m.Name, m.Requests["success"].Count, m.Requests["queue"].Ns)
	}
	return c, err
}

// readMetricsCounters reads the counters on a metrics port. It sends no credential.
func readMetricsCounters(ctx context.Context, dial DialFunc, at netip.AddrPort) (counters, error) {
	page, err := triton.New(triton.Options{Dial: dial}).Metrics(ctx, at)
	c := counters{}
	for name, m := range page.Models {
		c[name] = modelCounters{m.Served, int64(m.Queued)}
	}
	return c, err
}

// readGRPCCounters reads the counters on a gRPC port. It sends no credential.
func readGRPCCounters(ctx context.Context, dial DialFunc, at netip.AddrPort) (counters, error) {
	message, err := callWithoutFields(ctx, dial, at, inferencepb.GRPCInferenceService_ModelStatistics_FullMethodName)
	if err != nil {
		return nil, err
	}
	var report inferencepb.ModelStatisticsResponse
	err = proto.Unmarshal(message, &report)
	c := counters{}
	for _, m := range report.GetModelStats() {
		stats := m.GetInferenceStats()
		c.add(core.ModelName(m.GetName()), stats.GetSuccess().GetCount(), stats.GetQueue().GetNs())
	}
	return c, err
}

// callWithoutFields makes a unary gRPC call with an empty message on a new connection, and returns the response message.
func callWithoutFields(ctx context.Context, dial DialFunc, at netip.AddrPort, method string) ([]byte, error) {
	var prefix [5]byte // compression flag and length
	conn, err := dial(ctx, "tcp", at.String())
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	transport := &http.Transport{
		Protocols:   new(http.Protocols),
		DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+core.HostHeader(at)+method, bytes.NewReader(prefix[:]))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Content-Type": {rpc.ContentType}, "Te": {"trailers"}, "User-Agent": {"rhumb"}}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("no gRPC response: %w", err)
	}
	defer func() { _ = res.Body.Close() }()
	if code, refused := rpc.Answered(res.Header); refused {
		return nil, fmt.Errorf("%s without a credential: %s", method, code)
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, triton.DefaultOptions().MaxBody))
	if err != nil || len(body) < len(prefix) {
		return nil, errors.Join(errors.New("incomplete gRPC response"), err)
	}
	return body[len(prefix):], nil
}
