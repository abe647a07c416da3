package gossip

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

const (
	// tendEvery is how often keys are looked after: who lacks one waits no longer, and a
	// new day's are there a day before they are needed.
	tendEvery = time.Second
	// sealAgain is how long who was sent a key has to say that it holds it.
	sealAgain = 3 * time.Second
	// repeatKeys is how often what is said of keys is said again, well within the time
	// for which records are kept.
	repeatKeys = time.Hour
	// saveAgain is how long after a failure the keys are written again.
	saveAgain = time.Minute
)

func idsOf(numbers []uint32) []ring.ID {
	out := make([]ring.ID, len(numbers))
	for i, n := range numbers {
		out[i] = ring.ID(n)
	}
	return out
}

func numbersOf(ids []ring.ID) []uint32 {
	out := make([]uint32, len(ids))
	for i, id := range ids {
		out[i] = uint32(id)
	}
	return out
}

// SetKeys takes what the key file holds by now: keys that are new there are held, to
// receive with. Which one is sent with, and which are held no more, is the business of
// [Node.UseKey] and [Node.RemoveKey], lest members change over one by one. But who reaches
// nobody sends with the file's first: it may have missed a change of keys.
func (n *Node) SetKeys(secrets [][]byte) error {
	if len(n.keys.Ring()) == 0 {
		return nil // it runs without, which Fixed does not let change
	}
	kept := ringOf(secrets)
	for _, s := range kept {
		if err := n.keys.Add(s); err != nil {
			return fmt.Errorf("gossip member %q: %w", n.opts.Name, err)
		}
	}
	if len(n.members.alive(n.opts.Name)) == 0 {
		n.keys.Send(kept[0].ID())
	}
	n.keys.Keep(kept.IDs())
	return nil
}

// ringOf is a ring of secrets whose sizes were checked.
func ringOf(secrets [][]byte) ring.Ring {
	var r ring.Ring
	for _, s := range secrets {
		r = append(r, ring.Secret(s))
	}
	return r
}

// tender looks after the keys of a running member.
type tender struct {
	*Node
	packets *memberlist.Keyring
	tried   time.Time // when the keys were last written in vain
	said    []byte    // what was last said of them
	saidAt  time.Time
	record  []byte          // as it was last signed
	told    map[string]bool // directors, since then
	sealed  time.Time       // when keys were last sent; zero when nobody lacks one
}

// tend keeps the keys of packets, the key file and what others know of it up to date,
// and as a director gives keys to those who lack them.
func (n *Node) tend(ctx context.Context, packets *memberlist.Keyring) {
	if packets == nil {
		return
	}
	t := &tender{Node: n, packets: packets}
	tick := time.NewTicker(tendEvery)
	defer tick.Stop()
	for {
		now := n.now()
		changeOver(packets, n.keys.Ring().Packet(now))
		t.save(now)
		t.say(now)
		if n.opts.role() == RoleDirector {
			t.give(now)
		}
		select {
		case <-ctx.Done():
			return
		case <-n.keys.Changed:
		case <-tick.C:
		}
	}
}

// changeOver makes memberlist's keys the given ones, the first to send with.
//
// memberlist removes a key by moving those after it, under the eyes of who decrypts at
// that moment, unless it is the last. So all that stay are put before it first, each by
// being used for the time that this takes.
func changeOver(have *memberlist.Keyring, want [][]byte) {
	if slices.EqualFunc(have.GetKeys(), want, slices.Equal) {
		return
	}
	for _, k := range slices.Backward(want) {
		_ = have.AddKey(k) // fails only for other sizes
		_ = have.UseKey(k)
	}
	for _, k := range slices.Backward(have.GetKeys()[len(want):]) {
		_ = have.RemoveKey(k)
	}
}

// save writes the key file if it lacks something.
func (t *tender) save(now time.Time) {
	held := t.keys.Ring()
	if slices.Equal(t.keys.Kept(), held.IDs()) || !t.tried.IsZero() && now.Sub(t.tried) < saveAgain {
		return
	}
	if save := *t.Node.save.Load(); save != nil {
		if err := save(held); err != nil {
			if t.tried.IsZero() {
				t.log.Warn("failed to save gossip keys; update gossip.key_file before restarting this process", "keys", held, "err", err)
			}
			t.tried = now
			return
		}
	}
	t.log.Info("gossip keys changed", "keys", held)
	t.tried = time.Time{}
	t.keys.Keep(held.IDs())
}

// keysReport is what this member says of its keys.
func (n *Node) keysReport() *wire.Keys {
	return &wire.Keys{Held: numbersOf(n.keys.Ring().IDs()), Box: n.box.Public(), Kept: numbersOf(n.keys.Kept())}
}

// say tells directors which keys are held here, when that changes or is signed anew, and
// each director that comes.
func (t *tender) say(now time.Time) {
	payload, err := wire.EncodeKeys(t.keysReport())
	if err != nil {
		t.log.Error("failed to encode keyring status", "err", err)
		return
	}
	if !slices.Equal(payload, t.said) || now.Sub(t.saidAt) > repeatKeys {
		t.said, t.saidAt = payload, now
		// Kept for push/pull; who needs it soon is told below.
		if err := t.Publish(Record{Kind: wire.Kind_KEYS, Payload: payload, Audience: Audience{Role: "nobody"}}); err != nil {
			t.log.Error("failed to publish keyring status", "err", err)
		}
	}
	k := slot{role: t.cert().Role, kind: wire.Kind_KEYS, origin: t.opts.Name}
	raw := t.store.raw(k)
	if !slices.Equal(raw, t.record) { // it was said again, too, under a new certificate or epoch
		t.record, t.told = raw, map[string]bool{}
	}
	for _, to := range t.members.audience(t.opts.Name, Audience{Role: RoleDirector}) {
		if raw != nil && !t.told[to.Name] {
			t.told[to.Name] = true
			t.deliver(to, k, raw)
		}
	}
}

// give sends keys to members that lack some which this director holds, unless a director
// before it in the alphabet does.
func (t *tender) give(now time.Time) {
	if !t.sealed.IsZero() && now.Sub(t.sealed) < sealAgain {
		return
	}
	sealed := sealFor(t.opts.Name, t.keys.Ring(), t.fellows())
	if len(sealed) == 0 && t.sealed.IsZero() {
		return
	}
	if err := t.publishOrder(sealed); err != nil {
		t.log.Error("failed to distribute gossip keys", "err", err)
	}
	t.sealed = now
	if len(sealed) == 0 {
		t.sealed = time.Time{} // said once more, without them
	}
}

// publishOrder says what is wanted of the keys, with some for those who lack them.
func (n *Node) publishOrder(sealed []*wire.Sealed) error {
	o := n.keys.Order()
	payload, err := wire.EncodeKeyring(&wire.Keyring{Serial: o.Serial, Use: uint32(o.Use), Gone: numbersOf(o.Gone), Sealed: sealed})
	if err != nil {
		return err
	}
	return n.Publish(Record{Kind: wire.Kind_KEYRING, Payload: payload})
}

// fellow is another member that is alive, and what it says of its keys: nil before it
// did.
type fellow struct {
	name string
	role Role
	keys *wire.Keys
}

// fellows are the other members that are alive and have shown who they are.
func (n *Node) fellows() []fellow {
	var out []fellow
	for _, m := range n.members.all() {
		if m.State != MemberAlive || m.Name == n.opts.Name {
			continue
		}
		f := fellow{name: m.Name, role: m.Role}
		if raw := n.store.raw(slot{role: m.Role.signs(), kind: wire.Kind_KEYS, origin: m.Name}); raw != nil {
			if _, body, err := unpack(raw); err == nil {
				f.keys, _ = wire.DecodeKeys(body.GetPayload()) // it was good when it came
			}
		}
		out = append(out, f)
	}
	return out
}

// sealFor gives the keys of a director that others lack, each sealed for who lacks it. Of
// directors that hold a key the first by name gives it.
func sealFor(self string, held ring.Ring, others []fellow) []*wire.Sealed {
	var out []*wire.Sealed
	for _, s := range held {
		has := func(f fellow) bool { return f.keys != nil && slices.Contains(f.keys.GetHeld(), uint32(s.ID())) }
		if slices.ContainsFunc(others, func(f fellow) bool { return f.role == RoleDirector && f.name < self && has(f) }) {
			continue
		}
		for _, f := range others {
			if f.keys == nil || has(f) || len(out) >= wire.MaxSealed {
				continue
			}
			if b, err := ring.Seal(s, f.name, f.keys.GetBox()); err == nil {
				out = append(out, &wire.Sealed{To: f.name, Key: b})
			}
		}
	}
	return out
}

// keyring does what a director wants of the gossip keys. Every director says it again
// under its own name, so that it outlives who said it first.
func (i *intake) keyring(o *wire.Keyring) {
	for _, s := range o.GetSealed() {
		if s.GetTo() != i.opts.Name {
			continue
		}
		secret, err := i.box.Open(i.opts.Name, s.GetKey())
		if err == nil {
			err = i.keys.Add(secret)
		}
		if err != nil {
			i.log.Info("failed to install gossip key received from a director", "err", err)
		}
	}
	order := ring.Order{Serial: o.GetSerial(), Use: ring.ID(o.GetUse()), Gone: idsOf(o.GetGone())}
	if i.keys.Obey(order) && i.opts.role() == RoleDirector {
		if err := i.publishOrder(nil); err != nil {
			i.log.Error("failed to republish keyring update", "err", err)
		}
	}
}

// KeyStatus is one gossip key as the members hold it that are alive.
type KeyStatus struct {
	ID      ring.ID
	Members int      // that are alive
	Sends   int      // those that send with it
	Lacks   []string // those that don't hold it, or have not said so
}

// Keys lists the gossip keys that any member holds, this one's first.
func (n *Node) Keys() []KeyStatus {
	all := n.holdings()
	ids := n.keys.Ring().IDs()
	for _, h := range all {
		ids = append(ids, h.Held...)
	}
	var out []KeyStatus
	for i, id := range ids {
		if slices.Contains(ids[:i], id) {
			continue
		}
		s := KeyStatus{ID: id, Members: len(all)}
		for _, h := range all {
			if !slices.Contains(h.Held, id) {
				s.Lacks = append(s.Lacks, h.Member)
			} else if h.Held[0] == id {
				s.Sends++
			}
		}
		out = append(out, s)
	}
	return out
}

// holdings are the keys of all members that are alive, this one among them.
func (n *Node) holdings() []ring.Holding {
	out := []ring.Holding{{Member: n.opts.Name, Held: n.keys.Ring().IDs(), Kept: n.keys.Kept()}}
	for _, f := range n.fellows() {
		out = append(out, ring.Holding{Member: f.name, Held: idsOf(f.keys.GetHeld()), Kept: idsOf(f.keys.GetKept())})
	}
	slices.SortFunc(out, func(a, b ring.Holding) int { return strings.Compare(a.Member, b.Member) })
	return out
}

// ErrNotHere is the error of who asks another member than a director to change keys, or
// one that has none.
var ErrNotHere = errors.New("gossip keys can only be changed on a director with gossip encryption enabled")

// ErrNoKey is the error about a key that is not held.
var ErrNoKey = errors.New("unknown gossip key")

// ErrInUse is the error of removing the key that all shall send with.
var ErrInUse = errors.New("cannot remove the primary gossip key; use another key first")

// AddKey takes a new gossip key, which every member that is alive then is given, to
// receive with.
func (n *Node) AddKey(s ring.Secret) error {
	return n.change("add", func() error {
		if err := (ring.Ring{s}).Check(); err != nil {
			return err
		}
		if o := n.keys.Order(); slices.Contains(o.Gone, s.ID()) {
			n.keys.Obey(o.Next(n.now()).Returning(s.ID()))
		}
		return n.keys.Add(s)
	})
}

// UseKey has all members send with a key, which all that are alive must hold, unless
// forced.
func (n *Node) UseKey(id ring.ID, force bool) error {
	return n.change("use", func() error {
		if _, held := n.keys.Ring().Find(id); !held {
			return fmt.Errorf("%w %s", ErrNoKey, id)
		}
		if err := ring.MayUse(id, n.holdings()); err != nil && !force {
			return err
		}
		n.keys.Obey(n.keys.Order().Next(n.now()).Using(id))
		return nil
	})
}

// RemoveKey has all members forget a key, with which none that is alive may send any
// more, unless forced. What is encrypted with it is refused from then on.
func (n *Node) RemoveKey(id ring.ID, force bool) error {
	return n.change("remove", func() error {
		if !slices.ContainsFunc(n.Keys(), func(k KeyStatus) bool { return k.ID == id }) {
			return fmt.Errorf("%w %s", ErrNoKey, id)
		}
		if held := n.keys.Ring(); held[0].ID() == id {
			return fmt.Errorf("%w: %s", ErrInUse, id)
		}
		if err := ring.MayRemove(id, n.holdings()); err != nil && !force {
			return err
		}
		n.keys.Obey(n.keys.Order().Next(n.now()).Without(id))
		return nil
	})
}

// change has a director change the keys and tell all others.
func (n *Node) change(what string, do func() error) error {
	if n.opts.role() != RoleDirector || len(n.keys.Ring()) == 0 {
		return ErrNotHere
	}
	if err := do(); err != nil {
		return err
	}
	n.log.Info("operator changed the gossip keyring", "change", what, "keys", n.keys.Ring())
	return n.publishOrder(nil)
}
