package main

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/miekg/dns"
)

const (
	staticTTL  = 5 * time.Second
	subnetBits = 24
)

// A staticRecord is an answer of geo DNS, which is withdrawn between two times of the run.
type staticRecord struct {
	Addresses []string `json:"addresses"`
	OutFrom   seconds  `json:"out_from"`
	OutUntil  seconds  `json:"out_until"`
}

// A resolver finds the gateways of one client, and caches them for the TTL.
type resolver struct {
	route  *route
	client net.IP
	start  time.Time

	mu        sync.Mutex
	addresses []string
	expires   time.Time
}

func (r *resolver) resolve(ctx context.Context, name string) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !time.Now().Before(r.expires) {
		addresses, ttl := r.lookUp(ctx, name)
		r.addresses = addresses
		r.expires = time.Now().Add(ttl)
	}
	if len(r.addresses) == 0 {
		return nil, errors.New("DNS returned no address")
	}
	return r.addresses, nil
}

func (r *resolver) lookUp(ctx context.Context, name string) (addresses []string, ttl time.Duration) {
	now := since(r.start)
	for _, record := range r.route.Records {
		if now < record.OutFrom || now >= record.OutUntil {
			time.Sleep(r.route.LookupTime.duration())
			return record.Addresses, staticTTL
		}
	}
	for _, server := range r.route.NameServers {
		if addresses, ttl = r.query(ctx, server, name); len(addresses) > 0 {
			break
		}
	}
	return addresses, ttl
}

// query returns no addresses if the name server fails.
func (r *resolver) query(ctx context.Context, server, name string) (addresses []string, ttl time.Duration) {
	question := new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA)
	if r.route.ECS {
		subnet := &dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: subnetBits, Address: r.client}
		question.SetEdns0(dns.DefaultMsgSize, false)
		question.IsEdns0().Option = []dns.EDNS0{subnet}
	}
	client := dns.Client{Dialer: &net.Dialer{LocalAddr: &net.UDPAddr{IP: r.route.Resolver}}}
	response, _, err := client.ExchangeContext(ctx, question, server)
	if err != nil {
		return nil, 0
	}
	for _, record := range response.Answer {
		if address, ok := record.(*dns.A); ok {
			addresses = append(addresses, address.A.String())
			ttl = time.Duration(address.Hdr.Ttl) * time.Second
		}
	}
	return addresses, ttl
}
