package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/go-viper/mapstructure/v2"
	"github.com/spf13/viper"

	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
)

// Source holds the inputs to loading other than the file itself.
type Source struct {
	// Environ is in the format of os.Environ. Only RHUMB_ variables are read.
	Environ []string
	// Set are "path=value" settings of the --set flag; the last one wins.
	Set []string
	// Flags are the settings of other flags.
	Flags []Flag
	// Role, if set, is the daemon that will run: "agent" or "director". A configuration without a section for either then
	// counts as having an empty one, which flags and variables can fill.
	Role string
	// Defaults replace those of the settings with these paths.
	Defaults map[string]any
	// SkipFiles skips reading referenced files, for checking a configuration on another machine.
	SkipFiles bool
	// Serving is set by daemons. It downgrades an expired certificate or an invalid pods file to a
	// warning.
	Serving bool
	// Models names models that the fleet serves, to warn of static records that would hide them.
	Models []string
	// Warn, if set, receives warnings.
	Warn func(strict.Problem)
	// Now is the clock for certificate validity. It defaults to time.Now.
	Now func() time.Time
	// LookUp resolves a name in gossip.advertise. It defaults to the system's resolver.
	LookUp LookUp
	// Previous, if set, is the configuration being replaced. Unchanged GeoIP databases are then not
	// parsed again.
	Previous *Config
}

// Flag is a command-line flag that gives a setting.
type Flag struct{ Name, Path, Value string }

// maxFile bounds the file size. 4 MiB is enough for about 60,000 client networks.
const maxFile = 4 << 20

// Load reads and validates a configuration. Its sources are, in increasing precedence: the file at path, the operator's own
// file beside that, the environment, and flags. An empty path means that there are no files. The error is [strict.Problems] or an
// I/O error.
func Load(path string, src Source) (*Config, error) {
	if path == "" {
		return Parse(path, nil, src)
	}
	data, err := readConfig(path)
	if err != nil {
		return nil, err
	}
	doc := strict.New(path, reflect.TypeFor[Config]())
	ownPath := settingsfile.Own(path)
	if _, err := os.Lstat(ownPath); !errors.Is(err, fs.ErrNotExist) {
		own, err := readConfig(ownPath)
		if err != nil && !errors.Is(err, userfile.ErrEmpty) {
			return nil, err
		}
		doc.Overlay(ownPath, own)
	}
	return parse(doc, path, data, src)
}

func readConfig(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w; check the path", err)
	}
	if !info.Mode().IsRegular() { // a pipe could not be read again for a reload
		return nil, fmt.Errorf("read configuration: %s is not a regular file; check the path", path)
	}
	data, err := userfile.Read(path, maxFile)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("read configuration: %w; make it readable for this user", err)
	} else if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	return data, nil
}

// Parse validates the contents of a configuration file. name appears in messages, and its directory
// is the base of relative paths. The error is [strict.Problems].
func Parse(name string, data []byte, src Source) (*Config, error) {
	return parse(strict.New(name, reflect.TypeFor[Config]()), name, data, src)
}

func parse(doc *strict.Document, name string, data []byte, src Source) (*Config, error) {
	if src.Role != "" && otherKind(name, data) == nil {
		doc.Imply(src.Role, "agent", "director")
	}
	v := viper.NewWithOptions(viper.WithDecoderRegistry(strictRegistry{doc}))
	v.SetConfigType("yaml")
	if err := v.ReadConfig(bytes.NewReader(data)); err != nil {
		doc.Fail(1, "", err.Error(), "fix the file")
	}
	origins := applySettings(v, doc, src)
	setDefaults(v, doc)
	for path, value := range src.Defaults {
		if doc.Has(section(path)) || section(path) != "agent" { // a default must not enable the role
			v.SetDefault(path, value)
		}
	}
	cfg := new(Config)
	if err := v.UnmarshalExact(cfg, exactly); err != nil {
		// All values passed the schema check, so this error means that package strict and
		// mapstructure disagree. Fail instead of guessing which is right.
		doc.Fail(1, "", err.Error(), "fix the file")
		return nil, doc.Err()
	}
	if cfg.Agent == nil && cfg.Director == nil {
		if err := otherKind(name, data); err != nil {
			return nil, err
		}
	}
	foldCase(reflect.ValueOf(cfg), "")
	cfg.loaded.geoCache, cfg.loaded.advertised = new(geoCache), new(netip.Addr)
	cfg.loaded.lookUp = src.LookUp
	if src.Previous != nil {
		cfg.loaded.geoCache = cmp.Or(src.Previous.loaded.geoCache, cfg.loaded.geoCache)
		cfg.loaded.advertised = cmp.Or(src.Previous.loaded.advertised, cfg.loaded.advertised)
	}
	c := &checker{
		name: name, cfg: cfg, doc: doc, origins: origins, dir: filepath.Dir(name), skip: src.SkipFiles, knownModels: src.Models,
		now: time.Now(), serving: src.Serving, onWarning: src.Warn, unreadable: map[string]bool{},
	}
	if src.Now != nil {
		c.now = src.Now()
	}
	if c.onWarning == nil {
		c.onWarning = func(strict.Problem) {}
	}
	c.all()
	if err := doc.Err(); err != nil {
		return nil, err
	}
	return cfg, nil
}

// otherKind returns an error if data is one of the files that a configuration refers to.
func otherKind(name string, data []byte) error {
	var lists struct {
		Pods []struct{} `mapstructure:"pods"`
		Keys []struct{} `mapstructure:"keys"`
	}
	read, doc := strict.Read(name, data, &lists), strict.New(name, reflect.TypeFor[Config]())
	for _, kind := range [...]struct{ list, setting string }{{"pods", "agent.discovery"}, {"keys", "agent.auth.keys_file or policy_file"}} {
		if read.Has(kind.list) {
			doc.Fail(read.Line(kind.list), "", "this is a list of "+kind.list+", not a configuration",
				"give the configuration that names it in "+kind.setting+", which checks both")
		}
	}
	return doc.Err()
}

// foldCase converts the strings in fields tagged case:"lower" or case:"upper" to that letter case, so that
// the checks and daemons see one spelling. The parameter to is the case tag of the field that holds v.
func foldCase(v reflect.Value, to string) {
	switch v = reflect.Indirect(v); {
	case v.Kind() == reflect.String && to == "lower":
		v.SetString(strings.ToLower(v.String()))
	case v.Kind() == reflect.String && to == "upper":
		v.SetString(strings.ToUpper(v.String()))
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			foldCase(v.Index(i), to)
		}
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				foldCase(value, field.Tag.Get("case"))
			}
		}
	}
}

// strictRegistry is a viper decoder registry that returns the strict.Document for every format, so that no
// value bypasses validation.
type strictRegistry struct{ doc *strict.Document }

// Decoder implements viper.DecoderRegistry.
func (o strictRegistry) Decoder(string) (viper.Decoder, error) { return o.doc, nil }

// setDefaults registers the defaults. It skips absent agent and director sections, because a
// default would otherwise enable that role.
func setDefaults(v *viper.Viper, doc *strict.Document) {
	for _, s := range settings {
		role := section(s.Path)
		if s.Default == "" || ((role == "agent" || role == "director") && !doc.Has(role)) {
			continue
		}
		value, err := strict.ParseScalar(s.Type, s.Default)
		if err != nil {
			doc.Fail(1, s.Path, "the default "+err.Error(), "report this as a bug")
			continue
		}
		v.SetDefault(s.Path, value)
	}
}

// openFile checks that path is a readable regular file or, if isDir is set, directory.
func openFile(path string, isDir bool) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case isDir && !info.IsDir():
		return fmt.Errorf("%s is not a directory", path)
	case !isDir && !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

// exactly disables mapstructure's implicit conversions. Durations and TextUnmarshalers decode only
// from strings.
func exactly(c *mapstructure.DecoderConfig) {
	c.WeaklyTypedInput = false
	c.DecodeHook = mapstructure.ComposeDecodeHookFunc(
		mapstructure.DecodeHookFuncType(durationFromText),
		mapstructure.TextUnmarshallerHookFunc(),
	)
}

func durationFromText(from, to reflect.Type, value any) (any, error) {
	if to != reflect.TypeFor[time.Duration]() {
		return value, nil
	}
	text, ok := value.(string)
	if !ok {
		return nil, fmt.Errorf("%v (%v) is not a duration with a unit", value, from)
	}
	return time.ParseDuration(text)
}
