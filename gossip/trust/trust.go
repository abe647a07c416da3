// Package trust decides which records to believe.
package trust

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// Reason says why a record changed nothing, as metrics and logs call it.
type Reason string

// The reasons.
const (
	Malformed  Reason = "malformed"   // can't be read, or breaks a bound
	UnknownKey Reason = "unknown-key" // no certificate yet; asked for
	Expired    Reason = "expired"     // the signer's certificate
	Forged     Reason = "forged"      // the signature is not the key's
	Name       Reason = "name"        // the signer speaks for another
	Role       Reason = "role"        // the signer's role does not say such things
	Grant      Reason = "grant"       // endpoints or slots that the certificate does not allow
	Replayed   Reason = "replayed"    // not newer than what is known
	TooMany    Reason = "too-many"    // no room for more of this certificate
	Ahead      Reason = "ahead"       // of a time that has not come
)

// Signers are the roles that may sign each kind. Kinds that are not here,
// unknown ones among them, are anybody's of the fleet.
var Signers = map[wire.Kind]fleet.Role{
	wire.Kind_STATUS:      fleet.RoleRegion,
	wire.Kind_PODS:        fleet.RoleRegion,
	wire.Kind_DIGEST:      fleet.RoleRegion,
	wire.Kind_OBSERVATION: fleet.RoleDirector,
	wire.Kind_CONTROL:     fleet.RoleDirector,
	wire.Kind_SPILL:       fleet.RoleDirector,
	wire.Kind_OVERRIDE:    fleet.RoleOperator,
	wire.Kind_KEYRING:     fleet.RoleDirector,
}

// Judgement is what is found of an envelope.
type Judgement struct {
	Status  *regions.Status   // of a STATUS
	Row     *regions.SpillRow // of a SPILL
	Digest  *wire.Digest      // of a DIGEST
	Keyring *wire.Keyring     // of a KEYRING
	Reason  Reason            // empty if the record is good
	Err     error             // details of the reason

	Override *override.Override // of an OVERRIDE
}

// Judge decides whether a record is what its certificate lets it be. It is the
// whole of the trust in others' words: a pure function of the envelope, the
// certificate behind its key id, and the time.
func Judge(env *wire.Envelope, body *wire.Body, cert *fleet.Cert, now time.Time) Judgement {
	if err := cert.Valid(now); err != nil {
		return Judgement{Reason: Expired, Err: err}
	}
	if err := cert.Verify(fleet.EnvelopeDomain, env.GetBody(), env.GetSig(), now); err != nil {
		return Judgement{Reason: Forged, Err: err}
	}
	if !cert.Owns(body.GetOrigin()) {
		return Judgement{Reason: Name, Err: fmt.Errorf("%w: origin %q is not covered by the certificate of %s %q", fleet.ErrRefused, body.GetOrigin(), cert.Role, cert.Name)}
	}
	if want, ok := Signers[body.GetKind()]; ok && want != cert.Role {
		return Judgement{Reason: Role, Err: fmt.Errorf("%w: %s %q may not sign this kind of record", fleet.ErrRefused, cert.Role, cert.Name)}
	}
	j := contents(body, cert)
	if j.Override != nil {
		if ahead := j.Override.At.Time().Sub(now); ahead > override.Ahead {
			return Judgement{Reason: Ahead, Err: fmt.Errorf("%w: override timestamp %s is %s ahead of this machine's clock; synchronize the clocks",
				fleet.ErrRefused, j.Override.At.Time().Format(time.RFC3339), ahead.Round(time.Second))}
		}
	}
	return j
}

// contents reads what a record says, as far as its kind is known, and holds it against the
// certificate.
func contents(body *wire.Body, cert *fleet.Cert) Judgement {
	var j Judgement
	region := cert.Name // of which it speaks
	var err error
	switch body.GetKind() {
	case wire.Kind_STATUS:
		if j.Status, err = wire.DecodeStatus(body); err == nil {
			region = string(j.Status.Region)
		}
	case wire.Kind_SPILL:
		j.Row, err = wire.DecodeSpillRow(body.GetPayload())
	case wire.Kind_PODS:
		var of regions.ID
		of, _, err = wire.DecodePods(body.GetPayload())
		region = string(of)
	case wire.Kind_DIGEST:
		if j.Digest, err = wire.DecodeDigest(body.GetPayload()); err == nil {
			region = j.Digest.GetRegion()
		}
	case wire.Kind_KEYS:
		_, err = wire.DecodeKeys(body.GetPayload())
	case wire.Kind_COORD:
		_, err = wire.DecodeCoord(body.GetPayload())
	case wire.Kind_VIEW:
		_, err = wire.DecodeView(body.GetPayload())
	case wire.Kind_KEYRING:
		j.Keyring, err = wire.DecodeKeyring(body.GetPayload())
	case wire.Kind_OVERRIDE:
		j.Override, err = wire.DecodeOverride(body)
	}
	switch {
	case err != nil:
		return Judgement{Reason: Malformed, Err: err}
	case region != cert.Name:
		return Judgement{Reason: Name, Err: fmt.Errorf("%w: record for region %q is signed with the certificate of %q", fleet.ErrRefused, region, cert.Name)}
	}
	if j.Status != nil {
		if err := cert.Grant.AllowsStatus(j.Status); err != nil {
			return Judgement{Reason: Grant, Err: err}
		}
	}
	return j
}
