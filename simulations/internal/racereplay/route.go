package main

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"time"
)

// A route describes how the clients of a lane reach its gateways.
type route struct {
	Key string `json:"key"`
	// A route has either NameServers or Records, the nearest first.
	NameServers []string       `json:"name_servers"`
	Records     []staticRecord `json:"records"`
	// Resolver is the source address of queries. Without ECS, all clients share its cached answer.
	Resolver net.IP `json:"resolver"`
	ECS      bool   `json:"ecs"`
	// LookupTime is how long a lookup in Records takes.
	LookupTime seconds `json:"lookup_time"`
	// ImitateTLS adds the round trip of a handshake to each connection.
	ImitateTLS bool `json:"imitate_tls"`
}

// newClients returns a client with its own connections for each source address of the calls.
func (r *route) newClients(calls []call, start time.Time) map[string]*http.Client {
	clients := map[string]*http.Client{}
	shared := &resolver{route: r, start: start}
	for _, c := range calls {
		if clients[c.Source] != nil {
			continue
		}
		d := dialer{source: net.ParseIP(c.Source), resolver: shared, imitateTLS: r.ImitateTLS}
		if r.ECS {
			d.resolver = &resolver{route: r, client: d.source, start: start}
		}
		clients[c.Source] = newSDKClient(d, r.Key)
	}
	return clients
}

type dialer struct {
	source     net.IP
	resolver   *resolver
	imitateTLS bool
}

// dial tries the addresses of a name in random order.
func (d dialer) dial(ctx context.Context, network, target string) (net.Conn, error) {
	name, port, err := net.SplitHostPort(target)
	if err != nil {
		return nil, err
	}
	addresses, err := d.resolver.resolve(ctx, name)
	if err != nil {
		return nil, err
	}
	tcp := net.Dialer{LocalAddr: &net.TCPAddr{IP: d.source}, Timeout: connectTimeout}
	for _, i := range rand.Perm(len(addresses)) {
		began := time.Now()
		var conn net.Conn
		if conn, err = tcp.DialContext(ctx, network, net.JoinHostPort(addresses[i], port)); err != nil {
			continue
		}
		if d.imitateTLS {
			time.Sleep(time.Since(began))
		}
		return conn, nil
	}
	return nil, err
}
