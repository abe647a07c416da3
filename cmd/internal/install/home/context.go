package home

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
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
	return LoadContextIn(dir)
}

// findContext is like [LoadContext], but returns the first context in the directories of [Searched]. file is its path.
func findContext() (c Context, file string, err error) {
	for _, dir := range Searched() {
		if c, err = LoadContextIn(dir); err != nil || len(c.Admin) > 0 {
			return c, filepath.Join(dir, contextName), err
		}
	}
	return c, "", nil
}

// LoadContextIn returns the context of a state directory.
func LoadContextIn(dir string) (Context, error) {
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

// Save atomically replaces the stored context.
func (c Context) Save() error {
	dir, err := Create()
	if err != nil {
		return fmt.Errorf("save the context: %w", err)
	}
	return c.SaveIn(dir)
}

// SaveIn replaces the context of a state directory. It makes paths absolute, so that commands work in any directory.
func (c Context) SaveIn(dir string) error {
	for _, path := range c.paths() {
		*path = absolute(*path)
	}
	text, _ := json.MarshalIndent(c, "", "  ") // strings always marshal
	if err := atomicfile.Write(filepath.Join(dir, contextName), append(text, '\n')); err != nil {
		return fmt.Errorf("save the context: %w", err)
	}
	return nil
}

func (c *Context) paths() []*string { return []*string{&c.TokenFile, &c.CAFile, &c.Operator, &c.Fleet} }

// StoredContext returns the first context in the directories of [Searched], or the zero value if that is damaged.
func StoredContext() Context {
	stored, _, _ := findContext()
	return stored
}

// KnownContext is a context, and where it is from.
type KnownContext struct {
	Context
	Origin string
}

// KnownContexts returns the stored context, and then one for each gateway that runs here outside any fleet.
func KnownContexts() (all []KnownContext, err error) {
	stored, file, err := findContext()
	for _, g := range running() {
		if g.Admin != "" {
			all = append(all, KnownContext{Context{Admin: []string{g.Admin}, TokenFile: g.TokenFile}, "rhumb " + g.Command})
		}
	}
	switch {
	case stored.Source == Serve: // a process that was killed may have left it
		all = append(all, KnownContext{stored, file})
	case len(stored.Admin) > 0:
		all = slices.Insert(all, 0, KnownContext{stored, file})
	}
	return all, err
}

// SaveInitContext points the admin commands at the fleet in dir. On a machine that has joined a fleet, they keep
// using its own daemon.
func SaveInitContext(dir, deploy string) error {
	if old, err := LoadContext(); err == nil && old.Source == "join" {
		return nil
	}
	keys := scaffold.Dir(dir).Keys()
	c := Context{Source: "init", Admin: []string{"127.0.0.1:8088"}, Operator: keys.Operator(), Fleet: keys.FleetCert()}
	if token := keys.Path(scaffold.AdminTokenFile); !IsAbsent(token) { // release 0.3.0 made none for a fleet that is joined
		c.TokenFile = token
	}
	if deploy != scaffold.DeployJoin {
		c.Admin, c.CAFile = []string{"https://127.0.0.1:8088"}, keys.Path("admin.crt")
	}
	return c.Save()
}

// SaveRecoveredContext is like [SaveInitContext] for the directory that replaces a lost one. Its operator signs from now on.
func SaveRecoveredContext(dir string) error {
	c, err := LoadContext()
	if err != nil || c.Source != "join" {
		return SaveInitContext(dir, scaffold.DeployJoin)
	}
	keys := scaffold.Dir(dir).Keys()
	c.Operator = keys.Operator()
	c.Fleet = keys.FleetCert()
	return c.Save()
}
