package wire

import (
	"testing"

	"github.com/rhumb-lb/rhumb/regions"
)

// Release 0.8.0 reads only "hosts", and would refuse every request for a name whose entry had a region.
func TestBoundHostsKeepRegionsApartFromGeographies(t *testing.T) {
	list := BoundHosts{Hosts: map[string]regions.Residency{"a.test": "eu;@paris,@bern", "b.test": ""}, ListsUnbound: true}
	const want = `{"hosts":{"a.test":"eu","b.test":""},"only":{"a.test":"paris,bern"},"lists_unbound":true}`
	if got := EncodeBoundHosts(list); string(got) != want {
		t.Errorf("got %s", got)
	}
	old, err := DecodeBoundHosts([]byte(`{"hosts":{"a.test":"eu"}}`))
	if err != nil || old.ListsUnbound || old.Hosts["a.test"] != "eu" {
		t.Errorf("the record of 0.8.0 became %+v, %v", old, err)
	}
}
