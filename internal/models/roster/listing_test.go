package roster

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

func TestFollowersOutrankTheListing(t *testing.T) {
	served := Names{
		Models:   []core.ModelStatus{{Name: "llama"}},
		Adapters: []Group{{Leader: "llama", Adapters: true, Followers: []Follower{{Name: "sql"}}}},
	}
	var folder Folder
	for root, fits := range map[string]bool{"org/llama": true, strings.Repeat("x", maxText): false} {
		served.Listing = &listing.Listing{Models: []listing.Model{{Name: "llama", Details: listing.Details{Root: root}}}}
		folded := folder.Fold(time.Time{}, served)
		received, err := Decode(folded.Roster.Encoded)
		if err != nil {
			t.Fatal(err)
		}
		index := newIndex(map[core.RegionID][]*Roster{"eu": {received}}, nil, time.Time{})
		arrived := reflect.DeepEqual(ListingsOf(index, "eu"), []*listing.Listing{served.Listing})
		if !index.Knows("sql") || arrived != fits || (folded.ListingErr == nil) != fits {
			t.Errorf("%d bytes: adapter known %t, listing arrived %t, error %v", len(root), index.Knows("sql"), arrived, folded.ListingErr)
		}
	}
}
