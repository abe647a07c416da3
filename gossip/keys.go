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
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// keyCheckInterval is how often keyLoop runs, and so bounds how long a member waits for a key that
	// it lacks. The keys that encrypt packets are derived anew each day, but that change does not
	// depend on this interval, because each day's key is installed a day ahead.
	keyCheckInterval = time.Second
	// keyResendInterval is how long to wait for a member to confirm a key before resending it.
	keyResendInterval = 3 * time.Second
	// keyRepublishInterval is how often a member republishes its keyring status, the list of keys that
	// it has, while that list is unchanged. It is far shorter than [Options.Forget], after which peers
	// discard a record.
	keyRepublishInterval = time.Hour
	// keySaveRetry is the retry delay after failing to write the key file.
	keySaveRetry = time.Minute
)

// convertIDs converts key IDs to or from their numbers on the wire.
func convertIDs[To, From ~uint32](ids []From) []To {
	out := make([]To, len(ids))
	for i, id := range ids {
		out[i] = To(id)
	}
	return out
}

// SetKeys installs any new secrets from the key file for decryption. Changing the primary key
// and removing keys is left to [Node.UseKey] and [Node.RemoveKey], so that all members switch
// together. A director whose key file is read-only calls them itself to follow the file. A member
// with no live peers makes the file's first key primary at once, because it may have missed a
// rotation.
func (n *Node) SetKeys(secrets [][]byte) error {
	if len(n.keys.Ring()) == 0 {
		return nil // encryption is off and cannot be enabled at run time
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
	n.noteKeyFile(n.keys.Kept(), kept.IDs())
	n.keys.Keep(kept.IDs())
	return nil
}

// ringOf converts secrets to a keyring. Their sizes must already be validated.
func ringOf(secrets [][]byte) ring.Ring {
	var r ring.Ring
	for _, s := range secrets {
		r = append(r, ring.Secret(s))
	}
	return r
}

// keyManager maintains the keyring of a running member.
type keyManager struct {
	*Node
	saveFailedAt time.Time // last failed write of the key file
	warned       bool      // the key file was reported as unusable for a restart
	published    []byte    // last published keyring status
	publishedAt  time.Time
	record       []byte          // signed envelope of that status
	sentTo       map[string]bool // directors that have been sent that envelope
	//  sealed is when this director last distributed keys. It is zero if no member lacks a key.
	sealed time.Time
}

// keyLoop keeps the packet keys, the key file and the published keyring status current. On a
// director it also distributes keys to members that lack them.
func (n *Node) keyLoop(ctx context.Context, packets *memberlist.Keyring) {
	if packets == nil {
		return
	}
	t := &keyManager{Node: n}
	tick := wakeup.NewTicker(keyCheckInterval)
	defer tick.Stop()
	for {
		now := n.now()
		installKeys(packets, n.keys.Ring().Packet(now))
		t.saveKeyFile(now)
		t.publishKeyStatus(now)
		if n.opts.role() == RoleDirector {
			t.distributeKeys(now)
			t.followKeyFile()
		}
		select {
		case <-ctx.Done():
			return
		case <-n.keys.Changed:
		case <-tick.C:
		}
	}
}

// installKeys replaces memberlist's keys with want, whose first key becomes primary.
//
// memberlist removes a key by shifting the later keys in place, which races with concurrent decryption
// unless the removed key is the last one. installKeys therefore first moves each wanted key to the
// front, by briefly making it primary. That leaves the unwanted keys at the end, where they can be
// removed safely.
func installKeys(have *memberlist.Keyring, want [][]byte) {
	if slices.EqualFunc(have.GetKeys(), want, slices.Equal) {
		return
	}
	for _, k := range slices.Backward(want) {
		_ = have.AddKey(k) // fails only for an invalid key size
		_ = have.UseKey(k)
	}
	for _, k := range slices.Backward(have.GetKeys()[len(want):]) {
		_ = have.RemoveKey(k)
	}
}

var keysUnsaved = diagnostics.Problem{Kind: diagnostics.Output, Title: "Cannot write the gossip keys", Remedy: "Update gossip.key_file before the next restart."}

// saveKeyFile writes the key file if it differs from the keyring. A file that cannot be written may lag
// behind during a rotation, so that is logged only if a restart with the file would cut this member off.
func (t *keyManager) saveKeyFile(now time.Time) {
	held, kept := t.keys.Ring(), t.keys.Kept()
	if slices.Equal(kept, held.IDs()) {
		t.saveFailedAt, t.warned = time.Time{}, false
		diagnostics.Set(t.log, keysUnsaved.Title, keysUnsaved, nil)
		return
	}
	if !t.saveFailedAt.IsZero() && now.Sub(t.saveFailedAt) < keySaveRetry {
		return
	}
	if save := *t.Node.save.Load(); save != nil {
		if err := save(held); err != nil {
			_, accepted := held.Find(kept[0])
			if usable := accepted && slices.Contains(kept, held[0].ID()); !usable && !t.warned {
				t.warned = true
				diagnostics.Set(t.log, keysUnsaved.Title, keysUnsaved, err)
				t.log.Warn("failed to save gossip keys; update gossip.key_file before restarting this process", "keys", held, "err", err)
			}
			t.saveFailedAt = now
			return
		}
	}
	t.log.Info("gossip keys changed", "keys", held)
	t.keys.Keep(held.IDs())
}

// keysReport returns this member's keyring status.
func (n *Node) keysReport() *wire.Keys {
	return &wire.Keys{Held: convertIDs[uint32](n.keys.Ring().IDs()), Box: n.box.Public(), Kept: convertIDs[uint32](n.keys.Kept()), ReadOnly: n.keysReadOnly.Load()}
}

// publishKeyStatus sends the keyring status to all directors when it changes or is re-signed, and to each
// director that joins.
func (t *keyManager) publishKeyStatus(now time.Time) {
	payload, err := wire.EncodeKeys(t.keysReport())
	if err != nil {
		t.log.Error("failed to encode keyring status", "err", err)
		return
	}
	if !slices.Equal(payload, t.published) || now.Sub(t.publishedAt) > keyRepublishInterval {
		t.published, t.publishedAt = payload, now
		// No member has the role "nobody", so this only stores the record for
		// push/pull. The loop below sends it to directors.
		if err := t.Publish(Record{Kind: wire.Kind_KEYS, Payload: payload, Audience: Audience{Role: "nobody"}}); err != nil {
			t.log.Error("failed to publish keyring status", "err", err)
		}
	}
	k := recordKey{role: t.cert().Role, kind: wire.Kind_KEYS, origin: t.opts.Name}
	raw := t.store.raw(k)
	if !slices.Equal(raw, t.record) { // also changes with a new certificate or epoch
		t.record, t.sentTo = raw, map[string]bool{}
	}
	for _, to := range t.members.audience(t.opts.Name, Audience{Role: RoleDirector}) {
		if raw != nil && !t.sentTo[to.Name] {
			t.sentTo[to.Name] = true
			t.deliver(to, k, raw)
		}
	}
}

// distributeKeys sends this director's keys to members that lack them.
func (t *keyManager) distributeKeys(now time.Time) {
	if !t.sealed.IsZero() && now.Sub(t.sealed) < keyResendInterval {
		return
	}
	sealed := sealFor(t.opts.Name, t.keys.Ring(), t.keyPeers())
	if len(sealed) == 0 && t.sealed.IsZero() {
		return
	}
	if err := t.publishKeyring(sealed); err != nil {
		t.log.Error("failed to distribute gossip keys", "err", err)
	}
	t.sealed = now
	if len(sealed) == 0 {
		t.sealed = time.Time{} // finished: the update just published contains no sealed keys
	}
}

// publishKeyring publishes the desired keyring state. sealed holds keys
// encrypted for the members that lack them, and may be empty.
func (n *Node) publishKeyring(sealed []*wire.Sealed) error {
	o := n.keys.Order()
	payload, err := wire.EncodeKeyring(&wire.Keyring{Serial: o.Serial, Use: uint32(o.Use), Gone: convertIDs[uint32](o.Gone), Sealed: sealed})
	if err != nil {
		return err
	}
	return n.Publish(Record{Kind: wire.Kind_KEYRING, Payload: payload})
}

// keyPeer is a live peer and its keyring status, which is nil until reported.
type keyPeer struct {
	name string
	role Role
	keys *wire.Keys
}

// keyPeers returns all live peers with their keyring status.
func (n *Node) keyPeers() []keyPeer {
	var out []keyPeer
	for _, m := range n.members.all() {
		if m.State != MemberAlive || m.Name == n.opts.Name {
			continue
		}
		raw := n.store.raw(recordKey{role: m.Role.certRole(), kind: wire.Kind_KEYS, origin: m.Name})
		out = append(out, keyPeer{name: m.Name, role: m.Role, keys: payloadOf(raw, wire.DecodeKeys)})
	}
	return out
}

// sealFor encrypts each key for every peer that lacks it. Among the directors
// that have a key, only the one whose name sorts first distributes it.
func sealFor(self string, held ring.Ring, others []keyPeer) []*wire.Sealed {
	var out []*wire.Sealed
	for _, s := range held {
		has := func(f keyPeer) bool { return f.keys != nil && slices.Contains(f.keys.GetHeld(), uint32(s.ID())) }
		if slices.ContainsFunc(others, func(f keyPeer) bool { return f.role == RoleDirector && f.name < self && has(f) }) {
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

// handleKeyring applies a director's keyring update. Every director republishes the update under its
// own name so that it outlives the original sender.
func (i *receiver) handleKeyring(o *wire.Keyring) {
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
	order := ring.Order{Serial: o.GetSerial(), Use: ring.ID(o.GetUse()), Gone: convertIDs[ring.ID](o.GetGone())}
	if i.keys.Obey(order) && i.opts.role() == RoleDirector {
		if err := i.publishKeyring(nil); err != nil {
			i.log.Error("failed to republish keyring update", "err", err)
		}
	}
}

// KeyStatus describes the distribution of one gossip key among live members.
type KeyStatus struct {
	ID      ring.ID
	Members int      // number of live members
	Sends   int      // members that use it as their primary key
	Lacks   []string // members that have not reported having it
}

// Keys lists the gossip keys installed on any live member, local keys first.
func (n *Node) Keys() []KeyStatus {
	all := n.Keyrings()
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

// Keyrings returns the keyring status of every live member, including this one.
func (n *Node) Keyrings() []ring.Holding {
	out := []ring.Holding{{Member: n.opts.Name, Held: n.keys.Ring().IDs(), Kept: n.keys.Kept(), ReadOnly: n.keysReadOnly.Load()}}
	for _, f := range n.keyPeers() {
		out = append(out, ring.Holding{Member: f.name, Held: convertIDs[ring.ID](f.keys.GetHeld()), Kept: convertIDs[ring.ID](f.keys.GetKept()), ReadOnly: f.keys.GetReadOnly()})
	}
	slices.SortFunc(out, func(a, b ring.Holding) int { return strings.Compare(a.Member, b.Member) })
	return out
}

// ErrNotHere is returned for an attempt to change the keys on an agent, or
// while gossip encryption is disabled.
var ErrNotHere = errors.New("gossip keys can only be changed on a director with gossip encryption enabled")

// ErrNoKey is returned for an unknown key ID.
var ErrNoKey = errors.New("unknown gossip key")

// ErrInUse is returned on an attempt to remove the primary key.
var ErrInUse = errors.New("cannot remove the primary gossip key; use another key first")

// AddKey installs a gossip key for decryption and distributes it to all live members.
func (n *Node) AddKey(s ring.Secret) error {
	return n.changeKeys("add", func() error {
		if err := (ring.Ring{s}).Check(); err != nil {
			return err
		}
		if o := n.keys.Order(); slices.Contains(o.Gone, s.ID()) {
			n.keys.Obey(o.Next(n.now()).Returning(s.ID()))
		}
		return n.keys.Add(s)
	})
}

// UseKey makes a key primary on all members. Unless force is set, every live member must
// already have it.
func (n *Node) UseKey(id ring.ID, force bool) error {
	return n.changeKeys("use", func() error {
		if _, held := n.keys.Ring().Find(id); !held {
			return fmt.Errorf("%w %s", ErrNoKey, id)
		}
		if err := ring.MayUse(id, n.Keyrings()); err != nil && !force {
			return err
		}
		n.keys.Obey(n.keys.Order().Next(n.now()).Using(id))
		return nil
	})
}

// RemoveKey removes a key from all members, which then reject traffic encrypted with it.
// Unless force is set, no live member may still depend on it.
func (n *Node) RemoveKey(id ring.ID, force bool) error {
	return n.changeKeys("remove", func() error {
		if !slices.ContainsFunc(n.Keys(), func(k KeyStatus) bool { return k.ID == id }) {
			return fmt.Errorf("%w %s", ErrNoKey, id)
		}
		if held := n.keys.Ring(); held[0].ID() == id {
			return fmt.Errorf("%w: %s", ErrInUse, id)
		}
		if err := ring.MayRemove(id, n.Keyrings()); err != nil && !force {
			return err
		}
		n.keys.Obey(n.keys.Order().Next(n.now()).Without(id))
		return nil
	})
}

// changeKeys applies a keyring change on a director and publishes it.
func (n *Node) changeKeys(what string, do func() error) error {
	if n.opts.role() != RoleDirector || len(n.keys.Ring()) == 0 {
		return ErrNotHere
	}
	if err := do(); err != nil {
		return err
	}
	n.log.Info("operator changed the gossip keyring", "change", what, "keys", n.keys.Ring())
	return n.publishKeyring(nil)
}
