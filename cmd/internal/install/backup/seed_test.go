package backup

import (
	"math"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

func TestLaterRevocationOutranksARestoredKey(t *testing.T) {
	signed := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	validFrom := signed.AddDate(2, 0, 0)
	revocation := changeset.Change{Remove: true}
	revocation.Follow(nil, "ns1", signed.Add(time.Second))
	got := Restorable(changeset.Change{At: signed, Generation: math.MaxInt64}, validFrom)
	if got.Generation >= revocation.Generation || got.At.Before(validFrom) {
		t.Errorf("restored as %+v, against %+v", got, revocation)
	}
	if got := Restorable(revocation, validFrom); got.Generation != revocation.Generation {
		t.Errorf("a revocation is restored as %+v", got)
	}
}
