package acme

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// fleet connects directors with delay and packet loss.
type fleet struct {
	mu    sync.Mutex
	books map[string]*Book
	deaf  map[string]bool
	lost  int // number of upcoming messages to drop
}

func newFleet(names ...string) *fleet {
	f := &fleet{books: map[string]*Book{}, deaf: map[string]bool{}}
	for _, name := range names {
		f.add(name)
	}
	return f
}

func (f *fleet) add(name string) *Book {
	b := New(Options{
		Now: time.Now,
		Directors: func() (others []string) {
			f.mu.Lock()
			defer f.mu.Unlock()
			for other := range f.books {
				if other != name {
					others = append(others, other)
				}
			}
			slices.Sort(others)
			return others
		},
		Publish: func(payload []byte) error {
			f.mu.Lock()
			defer f.mu.Unlock()
			for other, book := range f.books {
				if other == name || f.deaf[other] {
					continue
				}
				if f.lost > 0 {
					f.lost--
					continue
				}
				go func() {
					<-time.After(100 * time.Millisecond)
					_ = book.Hear(name, payload)
				}()
			}
			return nil
		},
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.books[name] = b
	return b
}

func token(i int) string { return fmt.Sprintf("%043d", i) }

// TestChangeReachesAllDirectors checks that every director serves a change once it succeeds.
func TestChangeReachesAllDirectors(t *testing.T) {
	for _, lost := range []int{0, 1, 5} {
		virtualtime.Test(t, func(t *testing.T) {
			f := newFleet("ns1", "ns2", "ns3")
			f.lost = lost
			began := time.Now()
			if err := f.books["ns1"].Change(t.Context(), []Change{{Name: Label, Value: token(1)}, {Name: Label, Value: token(2)}, {Name: Label + ".llama", Value: token(3)}}); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took > Wait {
				t.Errorf("it took %v", took)
			}
			for name, b := range f.books {
				if got := b.Texts(Label); !slices.Equal(got, []string{token(1), token(2)}) {
					t.Errorf("%s has %v", name, got)
				}
			}
			// Another director removes it although its clock is behind.
			if err := f.books["ns2"].Change(t.Context(), []Change{{Name: Label, Value: token(1), Remove: true}, {Name: Label + ".llama", Remove: true}}); err != nil {
				t.Fatal(err)
			}
			for name, b := range f.books {
				if got := append(b.Texts(Label), b.Texts(Label+".llama")...); !slices.Equal(got, []string{token(2)}) {
					t.Errorf("%s has %v after the removal", name, got)
				}
			}
			<-time.After(Lifetime)
			if got := f.books["ns3"].Texts(Label); len(got) != 0 || len(f.books["ns3"].All()) != 0 {
				t.Errorf("%v never ends", got)
			}
		})
	}
}

// TestChangeFailsWithoutPeerAck checks that a change fails while a live peer has not acknowledged it.
func TestChangeFailsWithoutPeerAck(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFleet("ns1", "ns2", "ns3")
		f.deaf["ns3"] = true
		change := []Change{{Name: Label, Value: token(1)}}
		began := time.Now()
		if err := f.books["ns1"].Change(t.Context(), change); err == nil || !strings.Contains(err.Error(), "ns3") || strings.Contains(err.Error(), "ns2") {
			t.Errorf("error %v, want one of ns3", err)
		}
		if took := time.Since(began); took != Wait {
			t.Errorf("it took %v, want %v", took, Wait)
		}
		f.mu.Lock()
		f.deaf["ns3"] = false
		f.mu.Unlock()
		if err := f.books["ns1"].Change(t.Context(), change); err != nil {
			t.Errorf("again: %v", err)
		}
		// A late joiner learns the records from any peer's message.
		late := f.add("ns4")
		if err := f.books["ns2"].Change(t.Context(), []Change{{Name: Label, Value: token(2)}}); err != nil || len(late.Texts(Label)) != 2 {
			t.Errorf("the newcomer has %v, error %v", late.Texts(Label), err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		f.mu.Lock()
		f.deaf["ns4"] = true
		f.mu.Unlock()
		if err := f.books["ns2"].Change(ctx, []Change{{Name: Label, Value: token(3)}}); err == nil {
			t.Error("no error after the end of a context")
		}
		<-time.After(time.Second) // deliver messages in flight
	})
}

func TestRefused(t *testing.T) {
	alone := newFleet("ns1").books["ns1"]
	for _, c := range []Change{
		{Name: "llama", Value: token(1)}, {Name: "x." + Label, Value: token(1)}, {Name: Label + "s", Value: token(1)},
		{Name: Label, Value: "v=spf1"}, {Name: Label}, {Name: Label, Value: token(1) + "0"}, {Name: Label + "." + strings.Repeat("a", 250), Value: token(1)},
	} {
		if alone.Change(t.Context(), []Change{{Name: Label, Value: token(9)}, c}) == nil {
			t.Errorf("%+v is taken", c)
		}
	}
	if got := alone.All(); len(got) != 0 {
		t.Errorf("half a change was made: %v", got)
	}
	for i := range maxRecords {
		if err := alone.Change(t.Context(), []Change{{Name: Label, Value: token(i)}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := alone.Change(t.Context(), []Change{{Name: Label, Value: token(maxRecords)}}); err == nil {
		t.Error("there is no end to records")
	}
}

// FuzzHear feeds arbitrary peer messages.
func FuzzHear(f *testing.F) {
	f.Add([]byte(`{"records":[{"name":"_acme-challenge","value":"` + token(1) + `","at":1,"expires":9000000000000000}],"asks":true}`))
	f.Add([]byte(`{"records":[{"name":"www"}]}`))
	f.Fuzz(func(t *testing.T, payload []byte) {
		b := newFleet("ns1").books["ns1"]
		_ = b.Hear("ns2", payload)
		for _, r := range b.All() {
			if err := (Change{Name: r.Name, Value: r.Value}).Check(); err != nil || len(b.All()) > maxRecords {
				t.Fatalf("it keeps %+v", r)
			}
		}
	})
}
