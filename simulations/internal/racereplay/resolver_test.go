package main

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestStaticDNSFailsOverAfterTheTTL(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := resolver{start: time.Now(), route: &route{Records: []staticRecord{
			{Addresses: []string{"near"}, OutFrom: 1, OutUntil: 8},
			{Addresses: []string{"far"}},
		}}}
		for _, want := range []string{"near", "near", "far", "far", "near"} {
			got, err := r.resolve(t.Context(), "router.test")
			if err != nil || got[0] != want {
				t.Fatalf("after %v s: got %v, %v; want %s", since(r.start), got, err, want)
			}
			<-time.After(3 * time.Second)
		}
	})
}
