// Package trust signs gossip records and verifies their signatures and permissions.
package trust

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Reason is the cause of a record's rejection, as shown in metrics and logs.
type Reason string

// Rejection reasons.
const (
	Malformed  Reason = "malformed"   // cannot be decoded or exceeds a limit
	UnknownKey Reason = "unknown-key" // the signer's certificate has not been received yet
	Expired    Reason = "expired"     // the certificate is outside its validity period
	Forged     Reason = "forged"      // invalid signature
	Name       Reason = "name"        // the certificate does not cover the origin or region
	Role       Reason = "role"        // the signer's role may not publish this kind
	Grant      Reason = "grant"       // endpoints or slots that the certificate does not allow
	Replayed   Reason = "replayed"    // not newer than the stored version
	TooMany    Reason = "too-many"    // the signer's storage quota is full
	Ahead      Reason = "ahead"       // timestamp too far in the future
)

// Signers maps each record kind to the role that may sign it. Any fleet certificate may sign
// unlisted or unknown kinds.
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

// Judgement is the result of verifying an envelope: either a rejection reason
// or the decoded payload, in the field for the record's kind.
type Judgement struct {
	Status  *core.Status   // set for a STATUS record
	Row     *core.SpillRow // set for a SPILL record
	Digest  *wire.Digest   // set for a DIGEST record
	Keyring *wire.Keyring  // set for a KEYRING record
	Reason  Reason         // empty if the record is valid
	Err     error          // explains the rejection

	Override *override.Override // set for an OVERRIDE record
}

// Judge verifies a record's signature and checks that cert permits its origin, kind and
// content. It is a pure function and the only authorization check for records.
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
	j := checkPayload(body, cert)
	if j.Override != nil {
		if ahead := j.Override.At.Time().Sub(now); ahead > override.Ahead {
			return Judgement{Reason: Ahead, Err: fmt.Errorf("%w: override timestamp %s is %s ahead of this machine's clock; synchronize the clocks",
				fleet.ErrRefused, j.Override.At.Time().Format(time.RFC3339), ahead.Round(time.Second))}
		}
	}
	return j
}

// checkPayload decodes the payload of a known kind and checks it against the certificate.
func checkPayload(body *wire.Body, cert *fleet.Cert) Judgement {
	var j Judgement
	region := cert.Name // the region that the payload describes
	var err error
	switch body.GetKind() {
	case wire.Kind_STATUS:
		if j.Status, err = wire.DecodeStatus(body); err == nil {
			region = string(j.Status.Region)
		}
	case wire.Kind_SPILL:
		j.Row, err = wire.DecodeSpillRow(body.GetPayload())
	case wire.Kind_PODS:
		var of core.RegionID
		of, _, _, err = wire.DecodePods(body.GetPayload())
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
