package scaffold

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rhumb-lb/rhumb/internal/files/overlay"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
)

// EditedSuffix marks the copy of a generated file whose edits were moved to the operator's own file.
const EditedSuffix = ".edited"

const ownHeader = "# Your own settings. They override those that rhumb join writes, and no command changes this file.\n"

// moveEdits makes way for the update of each edited configuration, by moving its edits to the operator's own file. It returns the
// names of those configurations. Edits that cannot be moved faithfully stay, and [Result.write] reports them as a conflict.
func (j Join) moveEdits(updates map[string][]byte, previous joinState, fleet *Spec) (moved []string, err error) {
	originals := j.renderAgain(previous, fleet)
	for _, name := range []string{"agent.yaml", "director.yaml"} {
		path := filepath.Join(j.Dir, name)
		current, err := hashFile(path)
		if err != nil {
			return moved, err
		}
		isEdited := current != "" && current != previous.Files[name] && current != hash(updates[name])
		isDue := updates[name] != nil && previous.Files != nil && hash(updates[name]) != previous.Files[name]
		// After an earlier conflict, the edits are to an older version than the one on record.
		hasOriginal := originals[name] != nil && !exists(path+pendingSuffix)
		if !isEdited || !isDue || !hasOriginal {
			continue
		}
		edited, err := readFile(path)
		if err != nil {
			return moved, err
		}
		own, isFaithful := ownSettings(originals[name], edited, updates[name], previous.Fleet != nil)
		if isFaithful && hasSameSettings(originals[name], updates[name]) {
			previous.Files[name] = hash(updates[name]) // new comments are no reason to touch the file
			continue
		}
		if !isFaithful || exists(settingsfile.Own(path)) {
			continue
		}
		// At each step, the daemon's files give a whole configuration with the edits.
		for _, file := range []struct {
			path string
			data []byte
		}{{path + EditedSuffix, edited}, {settingsfile.Own(path), own}, {path, updates[name]}} {
			if err := writeFile(file.path, file.data); err != nil {
				return moved, err
			}
		}
		moved = append(moved, name)
	}
	return moved, nil
}

func hasSameSettings(first, second []byte) bool {
	a, _ := strict.ParseYAML(first) // the templates are valid
	b, _ := strict.ParseYAML(second)
	return overlay.Equal(a, b)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// renderAgain returns the configurations as the previous join generated them. Releases up to 0.6.0 kept no description of the fleet,
// so the present one stands in, without what those releases lacked.
func (j Join) renderAgain(previous joinState, present *Spec) map[string][]byte {
	spec := previous.Fleet
	if spec == nil {
		spec = new(*present)
		spec.Prometheus = false
	}
	m, isMember := spec.machine(previous.Name)
	if !isMember {
		return nil
	}
	hadCA := exists(filepath.Join(j.Dir, tlsCA+".crt"))
	r := &renderer{files: map[string][]byte{}}
	for _, d := range spec.daemons(m) {
		d.HasCA, d.DNSAddresses = hadCA, j.DNSAddresses
		r.add(d.Daemon+".yaml", d)
	}
	if r.err != nil {
		return nil
	}
	return r.files
}

// ownSettings returns the text of an own file with the edits to an original. isFaithful is false if that file would lose an edit, or
// hide a part of the update. Unless the original is certain, only added settings count as edits: any other difference may be a
// change of the fleet.
func ownSettings(originalText, editedText, updateText []byte, isOriginalCertain bool) (text []byte, isFaithful bool) {
	original, _ := strict.ParseYAML(originalText) // the templates are valid
	update, _ := strict.ParseYAML(updateText)
	edited, problem := strict.ParseYAML(editedText)
	if problem != nil || edited == nil {
		return nil, false
	}
	own, isExact := overlay.Diff(original, edited)
	onlyAdds := overlay.Equal(overlay.Merge(edited, original), edited)
	if !isExact || overlay.Hides(own, original, update) || !isOriginalCertain && !onlyAdds {
		return nil, false
	}
	settings, err := overlay.Format(own)
	return []byte(ownHeader + settings), err == nil
}
