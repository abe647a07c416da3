package gossip

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// leaveKey is the key of the RECORD that announces a graceful leave.
const leaveKey = "member/leaving"

// inbound is a message from memberlist or a status probe response.
type inbound struct {
	message       []byte
	probeResponse *wire.State
	at            time.Time // time of receipt
}

// receiver processes incoming messages on a single goroutine.
type receiver struct {
	*Node
	// These maps hold, for each member, when this node last sent it a certificate request, a response,
	// and a correction (see sendCorrection). These messages are rate-limited so that forged packets
	// cannot trigger a flood of them.
	lastRequest, lastResponse, lastCorrected map[string]time.Time

	missing                     map[string]*missingStatus // by agent name
	requestLimit, responseLimit *rate.Limiter
	peerLimits                  map[string]*rate.Limiter // by requesting member
	rosterRequests              map[core.RosterID]rosterRequest
	operators                   map[fleet.KeyID]int // requests left for each unknown operator certificate

	logged  map[string]bool
	settled <-chan time.Time // fires when the node becomes synced

	syncGrace    time.Duration // from the first status until the node is synced
	senderJoined time.Time     // time of the last join by joinSender
}

const (
	// minResendInterval is the minimum interval between two certificate requests, two responses or two
	// corrections to the same member. It lasts a few round trips, so the previous message has had time
	// to take effect.
	minResendInterval = time.Second
	// maxTracked caps the maps used for rate limiting and log deduplication.
	maxTracked = 1024
	// pruneEvery is the interval between sweeps for expired records and members.
	pruneEvery = time.Minute
)

func (n *Node) newReceiver() *receiver {
	return &receiver{
		Node: n, lastRequest: map[string]time.Time{}, lastResponse: map[string]time.Time{},
		lastCorrected: map[string]time.Time{}, logged: map[string]bool{}, syncGrace: heartbeat.SyncGrace,
		missing: map[string]*missingStatus{}, peerLimits: map[string]*rate.Limiter{}, operators: map[fleet.KeyID]int{},
		requestLimit:  rate.NewLimiter(rate.Every(requestInterval), requestBurst),
		responseLimit: rate.NewLimiter(rate.Every(responseInterval), responseBurst),
	}
}

func (i *receiver) run(ctx context.Context) {
	prune := wakeup.NewTicker(pruneEvery)
	defer prune.Stop()
	repair := wakeup.NewTicker(repairInterval)
	defer repair.Stop()
	lastSweep := i.now()
	for {
		select {
		case <-ctx.Done():
			return
		case in := <-i.inbox:
			i.handleMessage(in)
		case in := <-i.states:
			i.mergeState(in)
		case <-i.settled:
			i.notifyChanged()
		case <-i.members.joined:
			i.requestMemberCerts()
			i.requestOperatorCerts()
		case <-repair.C:
			i.repair(i.now())
			i.requestRosters(i.now())
			i.joinRestarting(i.now())
			i.requestMemberCerts()
			i.requestOperatorCerts()
		case <-prune.C:
			now := i.now()
			// Records are judged as of the previous sweep, so that regions can respond after a jump of the clock.
			i.store.prune(lastSweep, i.opts.Forget)
			lastSweep = now
			i.members.prune(now, i.opts.Forget)
			i.notifyChanged()
		}
	}
}

// handleMessage dispatches a message by its leading type byte.
func (i *receiver) handleMessage(in inbound) {
	if in.probeResponse != nil {
		if i.importRecords(in.probeResponse, in.at, viaProbe) {
			i.notifyChanged()
		}
		if encoded := in.probeResponse.GetRoster(); encoded != nil {
			i.handleRoster(encoded, in.at)
		}
		return
	}
	content := in.message[1:]
	switch in.message[0] {
	case typeEnvelope:
		if i.handleEnvelope(content, in.at, viaDirect) {
			i.notifyChanged()
		}
	case typeRelayed:
		i.handleRelayed(content, in.at)
	case typeOverrides:
		i.handleOverrides(content, in.at)
	case typeState:
		i.mergeState(inbound{message: content, at: in.at})
	case typeStatusRequest:
		i.handleStatusRequest(content, in.at)
	case typeRosterRequest:
		i.handleRosterRequest(content, in.at)
	case typeRoster:
		i.handleRoster(content, in.at)
	case typeViewRequest:
		i.handleViewRequest(content)
	case typeUsage, typeMonths:
		i.handleUsage(in.message[0], content)
	case typeChanges:
		if !offer(i.changeSync.inbox, content) {
			i.metrics.dropped.WithLabelValues("records").Inc()
		}
	case typeRevoked:
		i.handleRevocation(content)
	case typeCertRequest:
		i.handleCertRequest(content)
	case typeCertResponse:
		if r, err := wire.DecodeCertResponse(content); err == nil {
			i.importCert(r.GetCert(), in.at)
		} else {
			i.refuse(wire.Kind_CERT, "", trust.Malformed, err)
		}
	default: // message type from a newer version
		i.metrics.records.WithLabelValues("unknown", "ignored").Inc()
	}
}

// mergeState merges a peer's push/pull state, dating each record by the age the peer reports.
// Snapshot readers see the merge atomically.
func (i *receiver) mergeState(in inbound) {
	state, err := wire.DecodeState(in.message)
	if err != nil {
		i.refuse(wire.Kind_KIND_UNSPECIFIED, "", trust.Malformed, err)
		return
	}
	for _, list := range state.GetRevoked() {
		i.handleRevocation(list)
	}
	i.store.freezeSnapshot(true)
	statuses := i.importRecords(state, in.at, viaPushPull)
	i.store.freezeSnapshot(false)
	if statuses && state.GetWhole() {
		now := i.now()
		i.syncBy(now.Add(i.syncGrace), now)
	}
	if statuses {
		i.notifyChanged()
	}
}

// importRecords handles the certificates and then the records of a state, and reports whether any was a valid status.
func (i *receiver) importRecords(state *wire.State, at time.Time, by arrival) (statuses bool) {
	for _, der := range state.GetCerts() {
		i.importCert(der, at)
	}
	for _, h := range state.GetHeld() {
		statuses = i.handleEnvelope(h.GetEnvelope(), i.receivedAt(h, at), by) || statuses
	}
	return statuses
}

// handleRelayed processes a single relayed record.
func (i *receiver) handleRelayed(content []byte, at time.Time) {
	h, err := wire.DecodeHeld(content)
	if err != nil {
		i.refuse(wire.Kind_KIND_UNSPECIFIED, "", trust.Malformed, err)
		return
	}
	if i.handleEnvelope(h.GetEnvelope(), i.receivedAt(h, at), viaRelay) {
		i.notifyChanged()
	}
}

// receivedAt converts the age reported by a peer to a local time. The age is capped at Forget to
// prevent overflow.
func (i *receiver) receivedAt(h *wire.Held, at time.Time) time.Time {
	age := i.opts.Forget
	if ms := h.GetAgeMs(); ms < uint64(age/time.Millisecond) {
		age = time.Duration(ms) * time.Millisecond
	}
	return at.Add(-age)
}

// arrival is the path by which a record arrived.
type arrival int

const (
	viaDirect   arrival = iota // from its origin
	viaPushPull                // in the state of a push/pull
	viaRelay                   // relayed, possibly by a member other than its origin
	viaProbe                   // in a response to this director's status probe
)

// unpack decodes an envelope and its body without verifying the signature.
func unpack(raw []byte) (*wire.Envelope, *wire.Body, error) {
	env, err := wire.DecodeEnvelope(raw)
	if err != nil {
		return nil, nil, err
	}
	body, err := wire.DecodeBody(env.GetBody())
	return env, body, err
}

// handleEnvelope verifies and stores a record received at the given time. It returns true only for a
// status of another member, in two cases: the status was stored, or it came by push/pull and the store
// already has it or a newer one. Callers use the result to decide whether to signal Changes, and
// whether a push/pull has told this node about the fleet.
func (i *receiver) handleEnvelope(raw []byte, received time.Time, by arrival) (status bool) {
	env, body, err := unpack(raw)
	if err != nil {
		i.refuse(wire.Kind_KIND_UNSPECIFIED, "", trust.Malformed, err)
		return false
	}
	kind, origin := body.GetKind(), body.GetOrigin()
	i.metrics.recordBytes.WithLabelValues(kindName(kind), "received").Add(float64(len(raw)))
	cert := i.store.cert(fleet.KeyID(env.GetKeyId()))
	if cert == nil {
		i.refuse(kind, origin, trust.UnknownKey, nil)
		i.requestSignerCert(fleet.KeyID(env.GetKeyId()), kind, origin, by)
		if kind == wire.Kind_STATUS && by == viaDirect && i.members.find(origin) == nil {
			i.joinSender(i.now())
		}
		return false
	}
	k := recordKey{role: cert.Role, kind: kind, origin: origin, key: body.GetKey()}
	own := i.isOwn(cert.Role, origin)
	epoch, version := i.store.versionOf(k)
	if own {
		epoch, version = i.own.currentVersion()
	}
	// Check the version before the signature so that duplicates are cheap.
	precedesLostState := own && body.GetEpoch() < i.guessedEpoch
	if !body.Newer(epoch, version) && !precedesLostState {
		i.handleDuplicate(k, raw, by, !own && isOriginBehind(body, by, epoch))
		return kind == wire.Kind_STATUS && by == viaPushPull && !own
	}
	now := i.now()
	j := trust.Judge(env, body, cert, now)
	if j.Reason != "" {
		i.refuse(kind, origin, j.Reason, j.Err)
		return false
	}
	if own {
		i.count(kind, "own")
		if i.opts.role() == RoleDirector { // the record is from before a restart that lost the state
			i.syncGrace = restartGrace
		}
		i.advanceEpoch(body.GetEpoch(), body.GetVersion())
		return false
	}
	if kind == wire.Kind_PODS && (by != viaDirect || cert.Name != string(i.opts.region())) {
		//  Ignore pod loads from another region. Also ignore those that did not come directly from
		// their agent, because their age cannot be verified.
		i.count(kind, "ignored")
		return false
	}
	if by == viaPushPull || by == viaRelay {
		received = indirectReceiptTime(received, now, j)
	}
	r := newRecord(cert, body, raw, j, received)
	if by == viaDirect {
		r.receivedDirect = received
	}
	//  Digests and pod loads are superseded quickly, so keep only their version and not their content.
	if j.Digest != nil || kind == wire.Kind_PODS {
		r.raw = nil
	}
	before := i.store.get(k)
	if reason, ok := i.store.put(k, r, now); !ok {
		return i.handleUnstored(k, body, by, reason)
	}
	i.count(kind, "accepted")
	i.propagate(k, body, cert, raw, received, by)
	i.announceOffer(k, cert, before, r, now)
	i.applyRecord(body, cert, received, j, now)
	return j.Status != nil
}

// applyRecord acts on a newly stored record.
func (i *receiver) applyRecord(body *wire.Body, cert *fleet.Cert, received time.Time, j trust.Judgement, now time.Time) {
	switch {
	case j.Status != nil:
		i.syncBy(now.Add(i.syncGrace), now.Add(completeGrace))
		if id := j.Status.Roster; id != (core.RosterID{}) && i.findRoster(id) == nil {
			i.requestRosters(now)
		}
		if digest := j.Status.Access.Changes; digest != 0 && now.Sub(received) < core.SecondHand {
			offer(i.changeSync.digests, peerDigest{body.GetOrigin(), j.Status.Region, digest}) // the next status replaces a dropped one
		}
	case j.Digest != nil:
		i.handleDigest(body, j.Digest, now)
	case j.Keyring != nil:
		i.handleKeyring(j.Keyring)
	case j.Override != nil:
		i.announceOverride(j.Override)
	case isReadOnDemand(body.GetKind()): // read from the store on demand
	default:
		i.dispatchRecord(body, cert, received, j)
	}
}

// handleDuplicate counts a record that is not newer than the stored one. If behind is true, the
// publisher may have restarted without its saved epoch, so it is sent the stored record, from which it
// can recover the epoch.
func (i *receiver) handleDuplicate(k recordKey, raw []byte, by arrival, behind bool) {
	if by == viaDirect {
		i.store.markDirect(k, raw)
	}
	if !behind {
		i.count(k.kind, "known")
		return
	}
	i.refuse(k.kind, k.origin, trust.Replayed, nil)
	i.sendCorrection(k)
}

// dispatchRecord handles leave records and ACME challenges, and queues other records for OnRecord.
func (i *receiver) dispatchRecord(body *wire.Body, cert *fleet.Cert, received time.Time, j trust.Judgement) {
	switch {
	case body.GetKind() == wire.Kind_RECORD && body.GetKey() == leaveKey:
		i.members.markLeft(body.GetOrigin(), roleOf(cert), received)
		return
	case body.GetKind() == wire.Kind_RECORD && body.GetKey() == challengesKey:
		i.handleChallenges(body, cert, received)
		return
	case body.GetKind() == wire.Kind_RECORD && (body.GetKey() == reportKey || body.GetKey() == addressKey):
		return // Reports and Addresses read them from the store
	case j.Row != nil && i.opts.role() == RoleAgent && j.Row.Source != i.opts.region():
		//  These spillover targets are meant for another region.
		return
	case i.opts.OnRecord == nil:
		return
	}
	if !offer(i.records, Received{Body: body, From: cert, Heard: received}) {
		i.metrics.dropped.WithLabelValues("records").Inc()
	}
}

// isReadOnDemand reports whether records of this kind are only stored on arrival and read later.
func isReadOnDemand(kind wire.Kind) bool {
	return kind == wire.Kind_KEYS || kind == wire.Kind_COORD || kind == wire.Kind_VIEW
}

// isOriginBehind reports whether a record that is not newer than the stored one suggests a replay, or a
// publisher that restarted without its saved epoch. A record that came directly from its publisher
// normally does, whereas copies from other members are harmless duplicates. In a status probe response,
// only an older epoch counts. The same holds for KEYS records, which arrive both directly and by
// push/pull, and are sent twice at startup.
func isOriginBehind(body *wire.Body, by arrival, epoch uint64) bool {
	switch by {
	case viaDirect:
		return body.GetKind() != wire.Kind_KEYS || body.GetEpoch() < epoch
	case viaProbe:
		return body.GetEpoch() < epoch
	default:
		return false
	}
}

// handleUnstored handles a valid record that the store rejected. Either the signer's quota is full,
// or an equal or newer version arrived concurrently. The result has the same meaning as
// handleEnvelope's.
func (i *receiver) handleUnstored(k recordKey, body *wire.Body, by arrival, reason trust.Reason) bool {
	if reason != trust.Replayed {
		i.refuse(k.kind, k.origin, reason, nil)
		return false
	}
	epoch, _ := i.store.versionOf(k)
	i.handleDuplicate(k, nil, viaRelay, isOriginBehind(body, by, epoch))
	return k.kind == wire.Kind_STATUS && by == viaPushPull
}

// indirectReceiptTime returns the receipt time to store for a record that did not come directly from
// its publisher. A status is backdated to be at least core.SecondHand old, so that another member's
// copy never counts as a fresh sign of life from the agent.
func indirectReceiptTime(received, now time.Time, j trust.Judgement) time.Time {
	if latest := now.Add(-core.SecondHand); j.Status != nil && received.After(latest) {
		return latest
	}
	return received
}

// refuse counts a rejected record and logs it once per origin and reason.
func (i *receiver) refuse(kind wire.Kind, origin string, reason trust.Reason, err error) {
	i.count(kind, "refused")
	i.metrics.refused.WithLabelValues(string(reason)).Inc()
	note := string(reason) + " " + origin
	if i.logged[note] || len(i.logged) >= maxTracked {
		return
	}
	i.logged[note] = true
	attrs := []any{"kind", kindName(kind), "origin", origin, "reason", reason}
	if err != nil {
		attrs = append(attrs, "err", err)
	}
	if reason == trust.Replayed || reason == trust.UnknownKey {
		// Restarts, duplicates and new members cause these in a healthy fleet.
		i.log.Debug("ignored gossip record", attrs...)
		return
	}
	i.log.Warn("rejected gossip record", attrs...)
}

// allowSend reports whether minResendInterval has elapsed since the last send for k and, if so, records
// this one.
func allowSend(last map[string]time.Time, k string, now time.Time) bool {
	return allowEvery(minResendInterval, last, k, now)
}

func allowEvery(interval time.Duration, last map[string]time.Time, k string, now time.Time) bool {
	if at, ok := last[k]; ok && now.Sub(at) < interval {
		return false
	}
	if len(last) >= maxTracked {
		clear(last)
	}
	last[k] = now
	return true
}
