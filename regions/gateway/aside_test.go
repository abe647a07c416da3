package gateway

import (
	"maps"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/formats/apipath"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
)

// Directors and drills know only a record's route.
func TestRecordsAgreeOnWhatTakesASlot(t *testing.T) {
	names := []string{routeMetadata, routeStoredResponse, routeShow, routeExtra, callInfer, callStreamInfer, callReady, callMetadata, callConfig, callStatistics}
	for _, path := range apipath.All() {
		names = append(names, string(apipath.Of(path).Kind))
	}
	for _, name := range slices.AppendSeq(names, maps.Keys(verbs)) {
		if requestrecords.IsInference(&usage.Request{Record: usage.Record{Model: "m", Route: name}}) == (route{name: name}).takesNoSlot() {
			t.Errorf("package records disagrees about the route %s", name)
		}
	}
}
