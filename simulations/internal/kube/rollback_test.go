//go:build linux

package kube

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

func answers(director string) bool {
	response, err := dns.Exchange(new(dns.Msg).SetQuestion(zone+".", dns.TypeA), net.JoinHostPort(director, "53"))
	return err == nil && len(response.Answer) > 0
}

// testMistypedTag follows the guide's upgrade with an image that does not exist, and then its rollback.
func testMistypedTag(t *testing.T, monitor prometheus) {
	ctx, stop := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	defer asking.Wait()
	defer stop()
	asking.Go(func() {
		for ; ctx.Err() == nil; client.Pause(ctx, 200*time.Millisecond) {
			if !slices.ContainsFunc(directors, answers) {
				t.Errorf("no director answered at %s", time.Now().Format(time.TimeOnly))
			}
		}
	})
	load := startLoad(t, 3, steadyTokens, gatewayNames()...)
	blocks := documented(t, "Upgrade")
	// A user's shell goes on after an error.
	if out, err := runScript(ctx, "set +e\n"+strings.NewReplacer("NEW_VERSION", "typo", "15m", "30s").Replace(blocks[0])); err == nil {
		t.Errorf("the upgrade reported success: %s", out)
	}
	images := sh(t, `for region; do kubectl --context $region -n inference get deployments,statefulsets -o jsonpath='{..image}'; done`, regions...)
	if strings.Contains(images, "typo") || !answers(directors[0]) {
		t.Errorf("the upgrade went past the Job that verifies it; the daemons have %s", images)
	}
	run(t, strings.Replace(blocks[1], "15m", "3m", 1), "rhumb check fleet --wait 2m\n")
	awaitDaemons(t, monitor)
	for _, director := range directors {
		if !answers(director) {
			t.Errorf("%s does not answer after the rollback", director)
		}
	}
	load.finish(t, regions...)
}
