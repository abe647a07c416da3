package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/files/overlay"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
)

// trustVariable names the file with the CAs that a daemon trusts.
const trustVariable = "SSL_CERT_FILE"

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
		if name == trustVariable {
			value, err = j.keepFile(name, home.Resolve(j.workDir, value))
		} else if home.NamesFile(setting) && value != "" && value != "off" {
			value, err = j.keepFile(setting, home.Resolve(base, value))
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
	file := j.environFile(j.unit)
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

func (m *Machine) environFile(unit string) string {
	return filepath.Join(m.path(configDir), strings.TrimPrefix(unit, "rhumb-")+".env")
}

// variablesOfGateway returns those variables of the rhumb serve that a member replaces which rhumb join has not turned into settings.
func (j *installation) variablesOfGateway(ctx context.Context) (all []string) {
	if j.isEnabled(ctx, ServeUnit) {
		all = j.unitVariables(ServeUnit)
	}
	for _, p := range j.processes {
		if p.command() == home.Serve {
			all = append(all, p.environ...)
		}
	}
	return slices.DeleteFunc(all, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !otherVariables.MatchString(variable) || slices.ContainsFunc(j.environ, func(own string) bool { return strings.HasPrefix(own, name+"=") })
	})
}

// unitVariables returns the variables in a unit's environment file.
func (m *Machine) unitVariables(unit string) (all []string) {
	text, _ := os.ReadFile(m.environFile(unit)) // it is optional
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		all = append(all, name+"="+strings.Trim(value, `"'`))
	}
	return all
}

// keepSettings writes the configuration with which the service does what the running rhumb serve does.
func (j *installation) keepSettings() error {
	if j.flags.Config == j.path(serveFile) && j.flags.HasOnlyFiles() {
		return nil
	}
	settings, err := j.flags.Merge(os.ReadFile)
	if err == nil {
		err = home.ReplacePaths(settings, j.keepFile)
	}
	if err != nil {
		return err
	}
	if j.flags.Config != "" {
		j.warn("the service reads %s in place of %s", j.path(serveFile), j.flags.Config)
	}
	text, err := overlay.Format(settings)
	if err != nil {
		return err
	}
	return errors.Join(j.setAside(settingsfile.Own(j.path(serveFile))), j.writeSetting(j.path(serveFile), []byte(text)))
}

// keepFile returns the path by which the service's settings name a file.
func (j *installation) keepFile(setting, file string) (string, error) {
	if name := j.record.Name; j.from != j.StateDir && isInside(file, name) {
		file = j.from + file[len(name):]
	}
	switch {
	case isInside(file, j.from):
		return j.StateDir + file[len(j.from):], nil
	case home.IsWritten(setting):
		return "", fmt.Errorf("the service could not write %s (%s); move it into %s, start the gateway with it there, and run this again", file, setting, j.from)
	case setting == trustVariable && !j.canRead(file):
		return j.mirrorOf(file), nil // Go's library reads it, and knows no mirrors
	default:
		return file, nil
	}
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
