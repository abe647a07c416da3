// Package checkpass signs and verifies the passes with which an operator's test requests enter a gateway without an API key.
// An operator can create any key, so a pass gives no further right.
package checkpass

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions"
)

// Header carries a pass.
const Header = "Rhumb-Check"

const (
	domain fleet.Domain = "rhumb check v1"

	// lifetime is how far a pass's time may be from the gateway's clock.
	lifetime = time.Minute
)

type pass struct {
	Model regions.ModelName `json:"model"`
	At    time.Time         `json:"at"`
}

// Issue returns a pass for requests to one model.
func Issue(operator *fleet.Identity, model regions.ModelName, now time.Time) string {
	message, _ := json.Marshal(pass{model, now}) // a string and the present time always marshal
	return operator.Token(domain, message)
}

// Verify returns the model for which an operator has signed a pass.
func Verify(signers *fleet.TokenVerifier, text string, now time.Time) (regions.ModelName, error) {
	token, err := fleet.ParseToken(text)
	if err != nil {
		return "", err
	}
	signer, err := signers.Verify(domain, token, now)
	if err != nil {
		return "", err
	}
	var p pass
	switch err := json.Unmarshal(token.Message, &p); {
	case signer.Role != fleet.RoleOperator:
		return "", fmt.Errorf("%s is not an operator", signer.Name)
	case err != nil || !p.Model.Valid():
		return "", errors.New("it names no model")
	case now.Sub(p.At).Abs() > lifetime:
		return "", errors.New("its time is over a minute from the gateway's; synchronize the clocks")
	default:
		return p.Model, nil
	}
}
