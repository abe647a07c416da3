// Package telemetry creates the daemons' logger and metrics registry and reads build information.
package telemetry

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"runtime"
	"runtime/debug"
)

// ParseLevel reads debug, info, warn or error.
func ParseLevel(level string) (slog.Level, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return l, fmt.Errorf("log level %q: %w; use debug, info, warn or error", level, err)
	}
	return l, nil
}

// NewLogger returns a logger that writes text or json to w. Pass a [slog.LevelVar] to change the
// level at run time.
func NewLogger(w io.Writer, level slog.Leveler, format string) (*slog.Logger, error) {
	options := &slog.HandlerOptions{Level: level}
	switch format {
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), nil
	case "json":
		options.ReplaceAttr = useNames
		return slog.New(slog.NewJSONHandler(w, options)), nil
	default:
		return nil, fmt.Errorf("log format %q: use text or json", format)
	}
}

// useNames writes enumerations and identifiers as their String method does. The JSON handler would
// write the underlying number or bytes, whereas the text handler already uses the method.
func useNames(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() != slog.KindAny {
		return a
	}
	if s, ok := a.Value.Any().(fmt.Stringer); ok {
		if v := reflect.ValueOf(s); v.CanUint() || v.Kind() == reflect.Int || v.Kind() == reflect.Array {
			return slog.String(a.Key, s.String())
		}
	}
	return a
}

// Build identifies the running binary. Fields that the build did not record are
// "unknown".
type Build struct {
	Version  string `json:"version"`  // release or module version; "(devel)" if there is neither
	Revision string `json:"revision"` // VCS revision, with "+dirty" for a modified tree
	Go       string `json:"go"`       // the toolchain, as in go1.26.0
	Platform string `json:"platform"` // as in linux/amd64
}

// releaseVersion and releaseRevision are set by the linker in a release build; see
// deploy/release/goreleaser.yaml. They take precedence over the values that the go command records,
// which depend on the tags and the kind of checkout.
var releaseVersion, releaseRevision string

// ReadBuild returns what the linker recorded in this binary.
func ReadBuild() Build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	b := buildOf(info)
	b.Version, b.Revision = cmp.Or(releaseVersion, b.Version), cmp.Or(releaseRevision, b.Revision)
	return b
}

func buildOf(info *debug.BuildInfo) Build {
	b := Build{Version: cmp.Or(info.Main.Version, "unknown"), Revision: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	dirty := ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			b.Revision = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "+dirty"
		}
	}
	b.Revision += dirty
	return b
}

// String formats the build information on one line.
func (b Build) String() string {
	return fmt.Sprintf("rhumb %s (revision %s, %s, %s)", b.Version, b.Revision, b.Go, b.Platform)
}
