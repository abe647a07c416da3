package wire

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestBoundHostsKeepRegionsApartFromGeographies(t *testing.T) {
	list := BoundHosts{Hosts: map[string]core.Residency{"a.test": "eu;@paris,@bern", "b.test": ""}}
	const want = `{"hosts":{"a.test":"eu","b.test":""},"only":{"a.test":"paris,bern"},"lists_unbound":true}`
	if got := EncodeBoundHosts(list); string(got) != want {
		t.Errorf("got %s", got)
	}
}
