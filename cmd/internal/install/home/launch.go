package home

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/overlay"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
)

// LaunchName is the file in the state directory with the [Launch] of the last rhumb serve.
const LaunchName = "launch.json"

// RestoredName is the configuration in the state directory to which rhumb restore writes the flags of a [Launch].
const RestoredName = "restored.yaml"

// Launch is where a run of rhumb serve has its settings from. It may hold secrets, such as a backend's password.
type Launch struct {
	// StateDir and WorkDir are the gateway's directories.
	StateDir string `json:"state_directory"`
	WorkDir  string `json:"working_directory"`
	// Config is the absolute value of --config.
	Config string `json:"config,omitempty"`
	// Variables holds the environment's settings, and Settings the flags that replace a setting, both by its path. The files of
	// flags are absolute.
	Variables map[string]string `json:"variables,omitempty"`
	Settings  map[string]any    `json:"flags,omitempty"`
	// Origins are added to cors_origins.
	Origins []string `json:"origins,omitempty"`
	// Hosts are the values of --allow-host, for which there is no setting.
	Hosts []string `json:"hosts,omitempty"`
	// IsOpen is set by --require-keys=false, and IsClosed by --require-keys.
	IsOpen   bool `json:"open,omitempty"`
	IsClosed bool `json:"closed,omitempty"`
}

// Save stores l in its state directory, with the settings among the given variables.
func (l Launch) Save(environ []string) error {
	l.Variables = map[string]string{}
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if setting := config.SettingOf(name); setting != "" {
			l.Variables[setting] = value
		}
	}
	text, _ := json.MarshalIndent(l, "", "  ") // strings always marshal
	return atomicfile.Write(filepath.Join(l.StateDir, LaunchName), append(text, '\n'))
}

// ReadLaunch returns the launch that a directory has, or nil if it has none.
func ReadLaunch(dir fs.FS) (*Launch, error) {
	text, err := fs.ReadFile(dir, LaunchName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // rhumb serve has not run there
	}
	l := new(Launch)
	if err == nil {
		err = json.Unmarshal(text, l)
	}
	return l, err
}

// HasOnlyFiles reports whether no flag or variable gives a setting.
func (l *Launch) HasOnlyFiles() bool { return len(l.Variables)+len(l.Settings)+len(l.Origins) == 0 }

// BaseDir returns the directory to which the paths in settings are relative.
func (l *Launch) BaseDir() string {
	if l.Config == "" {
		return l.WorkDir
	}
	return filepath.Dir(l.Config)
}

// Merge returns all settings as one configuration, whose paths are absolute. read is like [os.ReadFile].
func (l *Launch) Merge(read func(file string) ([]byte, error)) (*overlay.Tree, error) {
	settings, err := l.readFiles(read)
	if err != nil {
		return nil, err
	}
	others := map[string]any{}
	for path, text := range l.Variables {
		others[path] = config.ValueOf(path, text)
	}
	maps.Copy(others, l.Settings)
	for _, path := range slices.Sorted(maps.Keys(others)) {
		settings = overlay.Merge(settings, overlay.At(path, others[path]))
	}
	if len(l.Origins) > 0 {
		settings = overlay.Merge(settings, overlay.At("cors_origins", append(overlay.Strings(settings, "cors_origins"), l.Origins...)))
	}
	return settings, ReplacePaths(settings, func(_, file string) (string, error) { return Resolve(l.BaseDir(), file), nil })
}

// MergeIn is like [Launch.Merge] for a state directory that may have moved since.
func (l *Launch) MergeIn(state string, read func(file string) ([]byte, error)) (*overlay.Tree, error) {
	settings, err := l.Merge(read)
	if err != nil {
		return nil, err
	}
	return settings, ReplacePaths(settings, func(_, file string) (string, error) { return l.Moved(file, state), nil })
}

// Moved returns where a file is now that the state directory is at the given path.
func (l *Launch) Moved(file, state string) string {
	return rebase(file, cmp.Or(l.StateDir, state), state)
}

// ReadIn returns a function like [os.ReadFile] that follows the state directory to the given path.
func (l *Launch) ReadIn(state string) func(file string) ([]byte, error) {
	return func(file string) ([]byte, error) { return os.ReadFile(l.Moved(file, state)) }
}

func (l *Launch) readFiles(read func(file string) ([]byte, error)) (*overlay.Tree, error) {
	settings := overlay.At("agent", map[string]any{})
	if l.Config == "" {
		return settings, nil
	}
	for _, file := range []string{l.Config, settingsfile.Own(l.Config)} {
		text, err := read(file)
		if file != l.Config && errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		parsed, problem := strict.ParseYAML(text)
		if problem != nil {
			return nil, fmt.Errorf("%s: %s", file, problem.What)
		}
		settings = overlay.Merge(settings, parsed)
	}
	return settings, nil
}

const issuerCache = "agent.auth.issuer_cache"

// NamesFile reports whether a setting is the path of a file.
func NamesFile(setting string) bool {
	return strings.HasSuffix(setting, "_file") || strings.HasSuffix(setting, ".file") || strings.HasSuffix(setting, ".files") || setting == issuerCache
}

// IsWritten reports whether a daemon or a command writes the file of a setting.
func IsWritten(setting string) bool {
	return strings.HasSuffix(setting, "state_file") ||
		slices.Contains([]string{"agent.usage.file", issuerCache, "agent.auth.keys_file", "agent.auth.pepper_file", "gossip.key_file"}, setting)
}

// ReplacePaths changes the path of each file that settings name.
func ReplacePaths(settings *overlay.Tree, replace func(setting, file string) (string, error)) error {
	return overlay.ReplaceStrings(settings, func(setting, value string) (string, error) {
		if setting = spelling.FoldKey(setting); !NamesFile(setting) || value == "" || value == "off" {
			return value, nil
		}
		return replace(setting, value)
	})
}

// Resolve returns the path of a file that may be relative to base.
func Resolve(base, file string) string {
	if filepath.IsAbs(file) {
		return filepath.Clean(file)
	}
	return filepath.Join(base, file)
}
