package home

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rhumb-lb/rhumb/internal/atomicfile"
	"github.com/rhumb-lb/rhumb/regions/userfile"
)

const (
	contextName = "context.json"
	maxContext  = 1 << 20
)

// Context holds the defaults of the admin commands' flags. It names files, and holds no secret itself.
type Context struct {
	// Source is the command that wrote the context: init, join, or serve up to release 0.3.0.
	Source string `json:"source"`
	// Admin lists admin APIs of one fleet, as for --admin, in order of preference.
	Admin     []string `json:"admin"`
	TokenFile string   `json:"token_file,omitempty"`
	CAFile    string   `json:"ca_file,omitempty"`
	// Operator and Fleet are the values of --as and --fleet.
	Operator string `json:"operator,omitempty"`
	Fleet    string `json:"fleet,omitempty"`
}

// IsFleet reports whether rhumb init or join has stored the context.
func (c Context) IsFleet() bool { return c.Source == "init" || c.Source == "join" }

// LoadContext returns the stored context, or the zero value if this user has none.
func LoadContext() (Context, error) {
	dir, err := Dir()
	if err != nil {
		return Context{}, nil //nolint:nilerr // without a state directory there is no context
	}
	return loadContext(dir)
}

// FindContext is like [LoadContext], but returns the first context in the directories of [Searched]. file is its path.
func FindContext() (c Context, file string, err error) {
	for _, dir := range Searched() {
		if c, err = loadContext(dir); err != nil || len(c.Admin) > 0 {
			return c, filepath.Join(dir, contextName), err
		}
	}
	return c, "", nil
}

func loadContext(dir string) (Context, error) {
	var c Context
	file := filepath.Join(dir, contextName)
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return c, nil
	}
	text, err := userfile.Read(file, maxContext)
	if err != nil {
		return c, fmt.Errorf("read the stored context: %w", err)
	}
	if json.Unmarshal(text, &c) != nil || len(c.Admin) == 0 {
		return Context{}, fmt.Errorf(`%s is not a context like {"admin": ["127.0.0.1:8088"]}; correct or delete it`, file)
	}
	return c, nil
}

// Save atomically replaces the stored context. It makes paths absolute, so that commands work in any directory.
func (c Context) Save() error {
	for _, path := range []*string{&c.TokenFile, &c.CAFile, &c.Operator, &c.Fleet} {
		if *path == "" {
			continue
		}
		absolute, err := filepath.Abs(*path)
		if err != nil {
			return fmt.Errorf("save the context: %w", err)
		}
		*path = absolute
	}
	text, _ := json.MarshalIndent(c, "", "  ") // strings always marshal
	dir, err := Create()
	if err == nil {
		err = atomicfile.Write(filepath.Join(dir, contextName), append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("save the context: %w", err)
	}
	return nil
}
