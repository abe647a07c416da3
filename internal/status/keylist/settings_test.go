package keylist

import (
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestSettingsSurviveTheirDescription(t *testing.T) {
	limits := quota.Limits{RequestsPerMinute: 1, ConcurrentStreams: 2, TokensPerMinute: 3, TokensPerDay: 4, TokensPerMonth: 5, Budget: 1_234_560_000_007}
	want := keyring.Key{
		ID: "a", Team: "b", Models: []core.ModelName{"c"}, Regions: []core.RegionID{"d"}, Geographies: []string{"e"}, Providers: []string{"f"},
		Rate: 0.5, Burst: 7, Limits: limits, UserFrom: "body", UserLimits: limits, Class: core.ClassLow, Expires: time.Unix(9, 0), Disabled: true,
	}
	described := Describe(&want, time.Unix(10, 0))
	if got := described.Settings(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}
