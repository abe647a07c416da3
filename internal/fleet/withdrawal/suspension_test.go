package withdrawal

import (
	"encoding/json"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

func TestACommandsSuspensionOutlastsAConcurrentOneByApply(t *testing.T) {
	byCommand := json.RawMessage(`{"Disabled":true}`)
	byApply := json.RawMessage(`{"Disabled":true,"DisabledByApply":true}`)
	for _, c := range []struct {
		prevailing, concurrent json.RawMessage
		wantByApply            bool
	}{{byApply, byCommand, false}, {byCommand, byApply, false}, {byApply, byApply, true}} {
		var k keyring.Key
		if err := json.Unmarshal(MergeKeys(c.prevailing, c.concurrent), &k); err != nil || !k.Disabled || k.DisabledByApply != c.wantByApply {
			t.Errorf("%s and %s: got %+v, %v", c.prevailing, c.concurrent, k, err)
		}
	}
}
