// Package checkpass signs and verifies the passes with which an operator's test requests enter a gateway without an API key.
// An operator can create any key, so a pass gives no further right.
package checkpass

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/replay"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Header carries a pass.
const Header = "Rhumb-Check"

const (
	domain fleet.Domain = "rhumb check v1"

	// lifetime is how far a pass's time may be from the gateway's clock.
	lifetime = time.Minute
)

type pass struct {
	Model core.ModelName `json:"model"`
	At    time.Time      `json:"at"`
	Nonce []byte         `json:"nonce"`
	// Region keeps a gateway from using the pass elsewhere. Only the commands of release 0.9.0 leave it out.
	Region *core.RegionID `json:"region,omitempty"`
}

// Issue returns a pass for one request to a model in a region.
func Issue(operator *fleet.Identity, region core.RegionID, model core.ModelName, now time.Time) string {
	message, _ := json.Marshal(pass{model, now, replay.NewNonce(), &region}) // plain data always marshals
	return operator.Token(domain, message)
}

// Checker verifies the passes that one gateway receives. It is safe for concurrent use.
type Checker struct {
	region  core.RegionID
	signers *fleet.TokenVerifier
	nonces  *replay.Guard
}

// NewChecker returns the Checker of a gateway in a region. It trusts the operators' certificates issued by roots.
func NewChecker(region core.RegionID, roots *fleet.Roots) *Checker {
	return &Checker{region: region, signers: fleet.NewTokenVerifier(roots), nonces: replay.NewGuard(lifetime)}
}

// Check marks a pass as used, and returns the model for which an operator has signed it.
func (c *Checker) Check(text string, now time.Time) (core.ModelName, error) {
	token, err := fleet.ParseToken(text)
	if err != nil {
		return "", err
	}
	signer, err := c.signers.Verify(domain, token, now)
	if err != nil {
		return "", err
	}
	var p pass
	switch err := json.Unmarshal(token.Message, &p); {
	case signer.Role != fleet.RoleOperator:
		return "", fmt.Errorf("%s is not an operator", signer.Name)
	case err != nil || !p.Model.Valid() || len(p.Nonce) != replay.NonceSize:
		return "", errors.New("it is malformed")
	case p.Region != nil && *p.Region != c.region:
		return "", fmt.Errorf("it is for the region %.70q, and this is %s", *p.Region, c.region)
	case now.Sub(p.At).Abs() > lifetime:
		return "", errors.New("its time is over a minute from the gateway's; synchronize the clocks")
	case !c.nonces.Use([replay.NonceSize]byte(p.Nonce), now):
		return "", errors.New("it was already used")
	default:
		return p.Model, nil
	}
}
