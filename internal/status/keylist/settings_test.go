package keylist

import (
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/regions"
)

func TestSettingsSurviveTheirDescription(t *testing.T) {
	limits := quota.Limits{RequestsPerMinute: 1, ConcurrentStreams: 2, TokensPerMinute: 3, TokensPerDay: 4, TokensPerMonth: 5, Budget: 1_234_560_000_007}
	want := keyring.Key{
		ID: "a", Team: "b", Models: []regions.ModelName{"c"}, Regions: []regions.ID{"d"}, Geographies: []string{"e"}, Providers: []string{"f"},
		Rate: 0.5, Burst: 7, Limits: limits, UserFrom: "body", UserLimits: limits, Class: regions.ClassLow, Expires: time.Unix(9, 0), Disabled: true,
	}
	described := Describe(&want, time.Unix(10, 0))
	if got := described.Settings(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}
