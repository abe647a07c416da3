package access

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// maxPreview is the size in bytes of the encoded changes that fit into a request's header. It holds about 5,000 networks.
const maxPreview = 900 << 10

// lacksDirector reports whether an error means that no director was asked.
func lacksDirector(err error) bool {
	return errors.Is(err, ErrNoGateway) || adminclient.HasStatus(err, http.StatusNotFound)
}

// ZoneFiles returns the rules in the files of a store's director. Its name is empty if the store is not reached through one.
func ZoneFiles(ctx context.Context, s Store) (files adminapi.ZoneFiles, err error) {
	if err := s.Fetch(ctx, adminapi.ZonePath, &files); err != nil && !lacksDirector(err) {
		return files, fmt.Errorf("read the director's rules: %w", err)
	}
	return files, nil
}

// PreviewZone asks a director what edits would do to its clients. The result is nil if they do not concern it, or if a warning
// says why the effect is not known. Edits that could not work are an error.
func PreviewZone(ctx context.Context, s Store, edits []Edit) (effect *adminapi.ZonePreview, warnings []string, err error) {
	const unknown = "the effect on clients is not predicted, because "
	var changes []changeset.Change
	for _, e := range edits {
		if slices.Contains(changeset.ZoneKinds, e.Kind) {
			c, err := e.Change()
			if err != nil {
				return nil, nil, err
			}
			changes = append(changes, c)
		}
	}
	if len(changes) == 0 {
		return nil, nil, nil
	}
	text, _ := json.Marshal(changes) // their records have just been encoded
	query := base64.RawURLEncoding.EncodeToString(text)
	if len(query) > maxPreview {
		return nil, []string{unknown + "the file changes too many rules at once"}, nil
	}
	switch err := s.Fetch(ctx, adminapi.ZonePreviewPath+"?changes="+query, &effect); {
	case lacksDirector(err):
		return nil, []string{unknown + "no director was asked; only directors apply the section zone"}, nil
	case err != nil:
		return nil, nil, fmt.Errorf("predict the effect on clients: %w", err)
	case len(effect.Problems) > 0:
		return nil, nil, Invalid(errors.New(strings.Join(effect.Problems, "\n")))
	case !effect.Predicted:
		return nil, []string{unknown + "the director knows no region yet"}, nil
	}
	return effect, nil, nil
}
