package gossip

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// leaving is the key of the RECORD with which a member says goodbye.
const leaving = "member/leaving"

// inbound is a message as memberlist handed it over, or what a region said when asked.
type inbound struct {
	message []byte
	account *wire.State
	at      time.Time // of its receipt
}

// intake works through what memberlist's goroutines hand over, one at a time.
type intake struct {
	*Node
	// When which member was last asked for its certificate, answered with one,
	// or sent its own last record: forged packets must not become streams.
	lastAsked, lastAnswered, lastCorrected map[string]time.Time

	missing           map[string]*missing // by agent: its digest came, its status did not
	asking, answering *rate.Limiter
	answered          map[string]*rate.Limiter // by who asks for statuses
	operators         map[fleet.KeyID]int      // whose word came, and not their certificate: how often to ask

	logged  map[string]bool
	settled <-chan time.Time // fires when the node becomes synced
}

const (
	// againAfter is the least time between two requests, two answers and two
	// corrections to one member: a few round trips.
	againAfter = time.Second
	// maxNotes bounds what is remembered for rate limits and for logging once.
	maxNotes = 1024
	// pruneEvery is how often old records and members are looked for.
	pruneEvery = time.Minute
)

func (n *Node) newIntake() *intake {
	return &intake{
		Node: n, lastAsked: map[string]time.Time{}, lastAnswered: map[string]time.Time{},
		lastCorrected: map[string]time.Time{}, logged: map[string]bool{},
		missing: map[string]*missing{}, answered: map[string]*rate.Limiter{}, operators: map[fleet.KeyID]int{},
		asking:    rate.NewLimiter(rate.Every(wantEvery), wantBurst),
		answering: rate.NewLimiter(rate.Every(answerEvery), answerBurst),
	}
}

func (i *intake) run(ctx context.Context) {
	prune := time.NewTicker(pruneEvery)
	defer prune.Stop()
	repair := time.NewTicker(repairEvery)
	defer repair.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case in := <-i.inbox:
			i.message(in)
		case in := <-i.states:
			i.merge(in)
		case <-i.settled:
			i.changed()
		case <-i.members.joined:
			i.strangers()
			i.unsigned()
		case <-repair.C:
			i.repair(i.now())
			i.strangers()
			i.unsigned()
		case <-prune.C:
			now := i.now()
			i.store.forget(now, i.opts.Forget)
			i.members.forget(now, i.opts.Forget)
			i.changed()
		}
	}
}

// message takes one of our messages: a type byte and its content.
func (i *intake) message(in inbound) {
	if in.account != nil {
		i.account(in)
		return
	}
	content := in.message[1:]
	switch in.message[0] {
	case typeEnvelope:
		if i.envelope(content, in.at, direct) {
			i.changed()
		}
	case typeHeld:
		i.held(content, in.at)
	case typeTold:
		i.told(content, in.at)
	case typeState:
		i.merge(inbound{message: content, at: in.at})
	case typeWant:
		i.want(content, in.at)
	case typeLook:
		i.look(content)
	case typeRevoked:
		i.revoke(content)
	case typeCertRequest:
		i.certRequest(content)
	case typeCertResponse:
		if r, err := wire.DecodeCertResponse(content); err == nil {
			i.learn(r.GetCert(), in.at)
		} else {
			i.refuse(wire.Kind_CERT, "", trust.Malformed, err)
		}
	default: // of a newer version
		i.metrics.records.WithLabelValues("unknown", "ignored").Inc()
	}
}

// merge takes the state of a push/pull. What it holds was true when its holder
// heard of it, at the latest. Nobody sees half of it.
func (i *intake) merge(in inbound) {
	state, err := wire.DecodeState(in.message)
	if err != nil {
		i.refuse(wire.Kind_KIND_UNSPECIFIED, "", trust.Malformed, err)
		return
	}
	for _, list := range state.GetRevoked() {
		i.revoke(list)
	}
	for _, der := range state.GetCerts() {
		i.learn(der, in.at)
	}
	i.store.hold(true)
	statuses := false
	for _, h := range state.GetHeld() {
		if i.envelope(h.GetEnvelope(), i.heardAt(h, in.at), pulled) {
			statuses = true
		}
	}
	i.store.hold(false)
	if statuses && state.GetWhole() {
		now := i.now()
		i.syncBy(now.Add(syncGrace), now)
	}
	if statuses {
		i.changed()
	}
}

// held takes a record that was passed on by itself.
func (i *intake) held(content []byte, at time.Time) {
	h, err := wire.DecodeHeld(content)
	if err != nil {
		i.refuse(wire.Kind_KIND_UNSPECIFIED, "", trust.Malformed, err)
		return
	}
	if i.envelope(h.GetEnvelope(), i.heardAt(h, at), passed) {
		i.changed()
	}
}

// heardAt is when what another member holds was true, by that member's word. An
// age beyond Forget is as good as any other; it must not overflow.
func (i *intake) heardAt(h *wire.Held, at time.Time) time.Time {
	age := i.opts.Forget
	if ms := h.GetAgeMs(); ms < uint64(age/time.Millisecond) {
		age = time.Duration(ms) * time.Millisecond
	}
	return at.Add(-age)
}

// way is how a record came.
type way int

const (
	direct way = iota // from its origin
	pulled            // in the state of a push/pull
	passed            // by itself, from a member that may not be its origin
	asked             // from its origin's region, in answer to this director
)

// unpack reads an envelope and its body.
func unpack(raw []byte) (*wire.Envelope, *wire.Body, error) {
	env, err := wire.DecodeEnvelope(raw)
	if err != nil {
		return nil, nil, err
	}
	body, err := wire.DecodeBody(env.GetBody())
	return env, body, err
}

// envelope takes a record, heard at the given time. It reports whether the record
// is another member's status that is held now: news, or from a push/pull's state,
// where what is known counts too.
func (i *intake) envelope(raw []byte, heard time.Time, by way) (status bool) {
	env, body, err := unpack(raw)
	if err != nil {
		i.refuse(wire.Kind_KIND_UNSPECIFIED, "", trust.Malformed, err)
		return false
	}
	kind, origin := body.GetKind(), body.GetOrigin()
	i.metrics.carried.WithLabelValues(kindName(kind), "received").Add(float64(len(raw)))
	cert := i.store.cert(fleet.KeyID(env.GetKeyId()))
	if cert == nil {
		i.refuse(kind, origin, trust.UnknownKey, nil)
		i.askFor(fleet.KeyID(env.GetKeyId()), kind, origin, by)
		return false
	}
	k := slot{role: cert.Role, kind: kind, origin: origin, key: body.GetKey()}
	own := i.isOwn(cert.Role, origin)
	epoch, version := i.store.order(k)
	if own {
		epoch, version = i.own.order()
	}
	// The order is looked at before the signature, so that repeats are cheap.
	if !body.Newer(epoch, version) {
		i.repeated(k, raw, by, !own && behind(body, by, epoch))
		return kind == wire.Kind_STATUS && by == pulled && !own
	}
	now := i.now()
	j := trust.Judge(env, body, cert, now)
	if j.Reason != "" {
		i.refuse(kind, origin, j.Reason, j.Err)
		return false
	}
	if own {
		i.count(kind, "own")
		i.outrank(body.GetEpoch(), body.GetVersion())
		return false
	}
	if kind == wire.Kind_PODS && (by != direct || cert.Name != string(i.opts.region())) {
		i.count(kind, "ignored") // another region's business, or of an age that is another's word
		return false
	}
	if by == pulled || by == passed {
		heard = secondHand(heard, now, j)
	}
	r := newRecord(cert, body, raw, j, heard)
	if by == direct {
		r.said = heard
	}
	if j.Digest != nil || kind == wire.Kind_PODS { // what counts is the status, or the next one
		r.raw = nil
	}
	if why, ok := i.store.put(k, r, now); !ok {
		return i.unheld(k, body, by, why)
	}
	i.count(kind, "accepted")
	i.share(k, body, cert, raw, heard, by)
	i.accepted(body, cert, heard, j, now)
	return j.Status != nil
}

// accepted acts on a record that is held now.
func (i *intake) accepted(body *wire.Body, cert *fleet.Cert, heard time.Time, j trust.Judgement, now time.Time) {
	switch {
	case j.Status != nil:
		i.syncBy(now.Add(syncGrace), now.Add(completeGrace))
	case j.Digest != nil:
		i.digest(body, j.Digest, now)
	case j.Keyring != nil:
		i.keyring(j.Keyring)
	case j.Override != nil:
		i.ordered(j.Override)
	case waits(body.GetKind()): // read when it matters
	default:
		i.tell(body, cert, heard, j)
	}
}

// repeated takes a record that is not newer than its slot's. One that its origin
// sent itself is behind.
func (i *intake) repeated(k slot, raw []byte, by way, behind bool) {
	if by == direct {
		i.store.unasked(k, raw)
	}
	if !behind {
		i.count(k.kind, "known")
		return
	}
	i.refuse(k.kind, k.origin, trust.Replayed, nil)
	i.correct(k)
}

// tell gives an accepted record, but for a status, digest or override, to whom it
// concerns.
func (i *intake) tell(body *wire.Body, cert *fleet.Cert, heard time.Time, j trust.Judgement) {
	switch {
	case body.GetKind() == wire.Kind_RECORD && body.GetKey() == leaving:
		i.members.left(body.GetOrigin(), roleOf(cert), heard)
		return
	case j.Row != nil && i.opts.role() == RoleAgent && j.Row.Source != i.opts.region():
		return // another region's business
	case i.opts.OnRecord == nil:
		return
	}
	select {
	case i.records <- Received{Body: body, From: cert, Heard: heard}:
	default:
		i.metrics.dropped.WithLabelValues("records").Inc()
	}
}

// waits reports whether records of a kind are read when it matters, not when they come.
func waits(kind wire.Kind) bool {
	return kind == wire.Kind_KEYS || kind == wire.Kind_COORD || kind == wire.Kind_VIEW
}

// behind reports whether a record that is not newer than the given order shows that its
// origin is behind, or that somebody plays it again. Which keys a member holds is told to
// directors by itself and in push/pull, whichever comes first, and twice in a row when it
// starts.
func behind(body *wire.Body, by way, epoch uint64) bool {
	switch by {
	case direct:
		return body.GetKind() != wire.Kind_KEYS || body.GetEpoch() < epoch
	case asked:
		return body.GetEpoch() < epoch
	default:
		return false
	}
}

// unheld takes a good record that the store did not: there is no room, or it or a newer one
// came by another way at the same moment. It reports what envelope does.
func (i *intake) unheld(k slot, body *wire.Body, by way, why trust.Reason) bool {
	if why != trust.Replayed {
		i.refuse(k.kind, k.origin, why, nil)
		return false
	}
	epoch, _ := i.store.order(k)
	i.repeated(k, nil, passed, behind(body, by, epoch))
	return k.kind == wire.Kind_STATUS && by == pulled
}

// secondHand is when a record counts as heard that came by way of others. A status is never
// fresh then, whatever they say of its age.
func secondHand(heard, now time.Time, j trust.Judgement) time.Time {
	if latest := now.Add(-regions.SecondHand); j.Status != nil && heard.After(latest) {
		return latest
	}
	return heard
}

// refuse counts a record that changes nothing and logs it the first time.
func (i *intake) refuse(kind wire.Kind, origin string, why trust.Reason, err error) {
	i.count(kind, "refused")
	i.metrics.refused.WithLabelValues(string(why)).Inc()
	note := string(why) + " " + origin
	if i.logged[note] || len(i.logged) >= maxNotes {
		return
	}
	i.logged[note] = true
	attrs := []any{"kind", kindName(kind), "origin", origin, "reason", why}
	if err != nil {
		attrs = append(attrs, "err", err)
	}
	if why == trust.Replayed || why == trust.UnknownKey {
		// Restarts, duplicates and newcomers look like this too, in any healthy fleet.
		i.log.Debug("ignored gossip record", attrs...)
		return
	}
	i.log.Warn("rejected gossip record", attrs...)
}

// again reports whether nothing was sent to the member in the last second, and
// notes that it is now.
func again(last map[string]time.Time, k string, now time.Time) bool {
	if at, ok := last[k]; ok && now.Sub(at) < againAfter {
		return false
	}
	if len(last) >= maxNotes {
		clear(last)
	}
	last[k] = now
	return true
}
