// Package scaffold implements rhumb init. From a description of a fleet, it writes the keys, Helm
// values, configuration files and delegation records to one directory.
//
// The directory has two inputs: the description in init.json and the keys in keys/. All other files are
// rendered from those on every run, which is how a renewed certificate or a new API key reaches them.
//
// With [DeployJoin], machines get their files by invitation instead: admit.go is the side of rhumb invite,
// and join.go that of rhumb join.
//
// recover.go moves a fleet to a new CA. cluster.go creates the keys of one cluster without a zone, which package kubesecret
// stores.
package scaffold

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// Paths in the output directory that other commands read.
const (
	StateFile = "init.json"
	TokenFile = KeysDir + "/" + apiToken
	CAFile    = KeysDir + "/" + tlsCA + ".crt"
	KeysDir   = "keys"
)

// stateVersion is the format version of StateFile.
const stateVersion = 1

// maxFile is the size limit of any file that this package reads, in bytes.
const maxFile = 64 << 20

// state is the content of StateFile.
type state struct {
	Version int `json:"version"`
	Spec
	// Files maps each rendered file to the SHA-256 hash of its last rendering. A file with another
	// hash was edited by the user.
	Files map[string]string `json:"files"`
}

// Load returns the description of the fleet in dir. The error wraps fs.ErrNotExist if there is none.
func Load(dir string) (Spec, error) {
	s, err := loadState(dir)
	return s.Spec, err
}

func loadState(dir string) (s state, err error) {
	path := filepath.Join(dir, StateFile)
	data, err := userfile.Read(path, maxFile)
	if err != nil {
		return s, err
	}
	if s, err = parseState(data); err != nil {
		return s, fmt.Errorf("%s: %w; correct the file or restore it from a backup", path, err)
	}
	return s, nil
}

func parseState(data []byte) (s state, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(&s); err != nil {
		line := 1 + bytes.Count(data[:errorOffset(err, d)], []byte("\n"))
		if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return s, fmt.Errorf("line %d: %s cannot be this %s", line, cmp.Or(strings.TrimPrefix(e.Field, "Spec."), "the content"), e.Value)
		}
		return s, fmt.Errorf("line %d: %s", line, strings.TrimPrefix(err.Error(), "json: "))
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return s, errors.New("there is text after the closing brace")
	}
	if s.Version != stateVersion {
		return s, fmt.Errorf("the format version is %d, but this rhumb reads only version %d", s.Version, stateVersion)
	}
	return s, s.validate()
}

// errorOffset returns the position in the input at which decoding failed.
func errorOffset(err error, d *json.Decoder) int64 {
	if e, ok := errors.AsType[*json.SyntaxError](err); ok {
		return e.Offset
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return e.Offset
	}
	return d.InputOffset()
}

// Result reports what Run did. Paths are relative to the output directory.
type Result struct {
	Spec Spec `json:"fleet"`
	// Written lists the files that were created or updated.
	Written []string `json:"written"`
	// Edited lists the files with user edits that needed no update.
	Edited []string `json:"edited,omitempty"`
	// Moved lists the configurations whose edits a join has moved to the operator's own files.
	Moved []string `json:"moved,omitempty"`
	// Conflicts lists the files with user edits whose update is waiting in FILE.new.
	Conflicts []string `json:"conflicts,omitempty"`
	// Unused lists the files that belong to a removed region or director. Run does not delete them.
	Unused   []string `json:"unused,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Seed holds the changes to keys and routes that came with an invitation, if any.
	Seed *changeset.Batch `json:"-"`
	// Rules is the entry of [Inviter.Rules] that came with it.
	Rules string `json:"-"`
}

func newSpec() Spec { return Spec{Namespace: "inference", Usage: true} }

// Run applies a change to the fleet in dir, or creates the fleet if dir has none. It generates the
// missing keys and renders all other files. If the description is invalid, it writes nothing.
func Run(dir string, change Change, now time.Time) (*Result, error) {
	s, err := loadState(dir)
	isNew := errors.Is(err, fs.ErrNotExist)
	if isNew {
		s = state{Version: stateVersion, Spec: newSpec()}
		setIfGiven(&s.Spec, change.recovered)
	} else if err != nil {
		return nil, err
	}
	if err := s.apply(change); err != nil {
		return nil, err
	}
	keys := &keyStore{dir: filepath.Join(dir, KeysDir), now: now, lifetime: s.certLifetime(), initial: change.Keys}
	if _, err := s.checkConfigs(keys.dir, config.Source{SkipFiles: true}); err != nil {
		return nil, err
	}
	if err := keys.ensure(&s.Spec, isNew); err != nil {
		return nil, err
	}
	// With Serving, an expired TLS certificate is only a warning, so it cannot hold up other renewals.
	warnings, err := s.checkConfigs(keys.dir, config.Source{SkipFiles: s.Deploy == DeployJoin, Serving: true, Now: func() time.Time { return now }})
	if err != nil {
		return nil, err
	}
	files, err := render(&s.Spec, keys)
	if err != nil {
		return nil, err
	}
	r := &Result{Spec: s.Spec, Written: keys.written, Warnings: slices.Concat(keys.warnings, warnings)}
	if s.Files, err = r.write(dir, files, s.Files); err != nil {
		return nil, err
	}
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return nil, err
	}
	return r, writeFile(filepath.Join(dir, StateFile), append(data, '\n'))
}

// checkConfigs validates every daemon's configuration as rhumb check config does, with the key files in
// keysPath. It stops at the first invalid daemon, because the others usually have the same problem.
func (s *Spec) checkConfigs(keysPath string, src config.Source) (warnings []string, err error) {
	src.Warn = func(p strict.Problem) {
		if text := describe(p); !slices.Contains(warnings, text) {
			warnings = append(warnings, text)
		}
	}
	for _, m := range s.allDaemons() {
		m.Shared = false // keysPath has only one gossip key file
		// The pods file is not in keysPath, so the check uses a source that needs no file.
		m.Discovery = "{type: dns, name: pods.invalid.}"
		text, err := execute(m.Daemon+".yaml", m)
		if err != nil {
			return nil, err
		}
		_, err = config.Parse(filepath.Join(keysPath, m.Daemon+".yaml"), text, src)
		if problems, ok := errors.AsType[strict.Problems](err); ok {
			var all []error
			for _, p := range problems {
				all = append(all, fmt.Errorf("%s: %s", m.Name, describe(p)))
			}
			err = errors.Join(all...)
		}
		if err != nil {
			return nil, err
		}
	}
	return warnings, nil
}

// describe formats a problem without its position, because the checked text is not in a file.
func describe(p strict.Problem) string {
	return fmt.Sprintf("%s: %s; %s", p.Path, p.What, p.Remedy)
}
