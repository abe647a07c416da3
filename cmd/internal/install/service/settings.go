package service

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/files/overlay"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
)

// Flags is what the command line of a daemon says.
type Flags struct {
	// Config is the value of --config.
	Config string
	// Settings holds the flags that replace a setting, by its path. Their files are absolute.
	Settings map[string]any
	// Origins are added to cors_origins.
	Origins []string
	// Hosts are the values of --allow-host, for which there is no setting.
	Hosts []string
	// IsOpen is set by --require-keys=false, and IsClosed by --require-keys.
	IsOpen, IsClosed bool
}

// otherVariables matches the variables that affect a daemon although they are not its settings.
var otherVariables = regexp.MustCompile(`^(SSL_CERT_(FILE|DIR)|(?i:(https?|no)_proxy)|GO(MEMLIMIT|GC|MAXPROCS)|OTEL_\w+)=.`)

func isSetting(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return config.SettingOf(name) != ""
}

// keepVariables writes the unit's environment file. Without a running daemon, an existing file stays.
func (j *installation) keepVariables(base string) error {
	var variables []string
	for _, variable := range j.environ {
		name, value, _ := strings.Cut(variable, "=")
		setting := config.SettingOf(name)
		if setting == "" && !otherVariables.MatchString(variable) || j.flags.Settings[setting] != nil {
			continue
		}
		var err error
		if name == "SSL_CERT_FILE" {
			value, err = j.keepFile(name, j.workDir, value)
		} else if namesFile(setting) {
			value, err = j.keepFile(setting, base, value)
		}
		if err != nil {
			return err
		}
		variables = append(variables, name+"="+value)
	}
	if j.flags.IsOpen {
		variables = append(variables, "RHUMB_REQUIRE_KEYS=false")
	}
	if len(j.flags.Hosts) > 0 {
		variables = append(variables, "SERVE_FLAGS=--allow-host="+strings.Join(j.flags.Hosts, " --allow-host="))
	}
	file := j.environFile()
	if j.running == nil && (len(variables) == 0 || exists(file)) {
		return nil
	}
	if len(variables) == 0 {
		return j.setAside(file)
	}
	var text strings.Builder
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		fmt.Fprintf(&text, "%s=\"%s\"\n", name, strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(value))
	}
	return j.writeSetting(file, []byte(text.String()))
}

func (j *installation) environFile() string {
	return filepath.Join(j.path(configDir), strings.TrimPrefix(j.unit, "rhumb-")+".env")
}

// unitEnviron returns the settings in the unit's environment file.
func (j *installation) unitEnviron() (all []string) {
	text, _ := os.ReadFile(j.environFile()) // it is optional
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), "="); isSetting(name) {
			all = append(all, name+"="+strings.Trim(value, `"'`))
		}
	}
	return all
}

// keepSettings writes the configuration with which the service does what the running rhumb serve does. base is the
// directory of its relative paths.
func (j *installation) keepSettings(base string) error {
	settings := overlay.At("agent", map[string]any{})
	if file := j.flags.Config; file != "" {
		if file == j.path(serveFile) && len(j.flags.Settings)+len(j.flags.Origins) == 0 {
			return nil
		}
		for _, part := range []string{file, settingsfile.Own(file)} {
			if part != file && !exists(part) {
				continue
			}
			text, err := os.ReadFile(part)
			if err != nil {
				return err
			}
			parsed, problem := strict.ParseYAML(text)
			if problem != nil {
				return fmt.Errorf("%s: %s", part, problem.What)
			}
			settings = overlay.Merge(settings, parsed)
		}
		j.warn("the service reads %s in place of %s", j.path(serveFile), file)
	}
	fromFlags := map[string]any{}
	maps.Copy(fromFlags, j.flags.Settings)
	if len(j.flags.Origins) > 0 {
		var own struct {
			Origins []string `yaml:"cors_origins"`
		}
		_ = settings.Decode(&own) // the configuration is checked later
		fromFlags["cors_origins"] = append(own.Origins, j.flags.Origins...)
	}
	for _, path := range slices.Sorted(maps.Keys(fromFlags)) {
		settings = overlay.Merge(settings, overlay.At(path, fromFlags[path]))
	}
	err := overlay.ReplaceStrings(settings, func(setting, value string) (string, error) {
		if !namesFile(setting) {
			return value, nil
		}
		return j.keepFile(setting, base, value)
	})
	if err != nil {
		return err
	}
	text, err := overlay.Format(settings)
	if err != nil {
		return err
	}
	return errors.Join(j.setAside(settingsfile.Own(j.path(serveFile))), j.writeSetting(j.path(serveFile), []byte(text)))
}

const issuerCache = "agent.auth.issuer_cache"

func namesFile(setting string) bool {
	return strings.HasSuffix(setting, "_file") || strings.HasSuffix(setting, ".file") || setting == issuerCache
}

// keepFile returns the path at which the service finds the file of a setting. It copies one that is out of its reach, unless
// that file is written: an outdated copy could revive revoked keys, or split the bill.
func (j *installation) keepFile(setting, base, file string) (string, error) {
	if file == "" || file == "off" {
		return file, nil
	}
	file = resolve(base, file)
	if name := j.record.Name; j.from != j.StateDir && isInside(file, name) {
		file = j.from + file[len(name):]
	}
	isOutput := strings.HasSuffix(setting, "state_file") || setting == "agent.usage.file" || setting == issuerCache
	switch {
	case isInside(file, j.from):
		return j.StateDir + file[len(j.from):], nil
	case isOutput, setting == "agent.auth.keys_file", setting == "agent.auth.pepper_file":
		return "", fmt.Errorf("the service could not write %s (%s); move it into %s, start the gateway with it there, and run this again", file, setting, j.from)
	case j.canRead(file):
		return file, nil
	}
	if copied := j.copies[file]; copied != "" {
		return copied, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", setting, err)
	}
	copied := filepath.Join(j.path(configDir), filepath.Base(file))
	for n := 2; slices.Contains(slices.Collect(maps.Values(j.copies)), copied); n++ {
		copied = filepath.Join(j.path(configDir), fmt.Sprintf("%d-%s", n, filepath.Base(file)))
	}
	j.copies[file] = copied
	j.warn("the service cannot read %s, and uses the copy %s; renew or edit that from now on", file, copied)
	return copied, j.writeSetting(copied, text)
}

func resolve(base, file string) string {
	if filepath.IsAbs(file) {
		return filepath.Clean(file)
	}
	return filepath.Join(base, file)
}

// canRead reports whether the modes let the service read a file, and the unit does not hide it.
func (j *installation) canRead(file string) bool {
	target, err := filepath.EvalSymlinks(file)
	if err != nil {
		return false
	}
	for _, path := range []string{file, target} {
		for need := os.FileMode(0o4); path != "/" && path != j.Root; path, need = filepath.Dir(path), 0o1 {
			info, err := os.Stat(path)
			if err != nil || slices.Contains(j.Hidden, path) {
				return false
			}
			mode := info.Mode()
			if owner := ownerOf(info); owner.UID == j.account.UID {
				mode >>= 6
			} else if owner.GID == j.account.GID {
				mode >>= 3
			}
			if mode&need == 0 {
				return false
			}
		}
	}
	return true
}
