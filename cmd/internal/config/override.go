package config

import (
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/viper"
	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// settings lists every setting in the schema.
var settings = strict.SettingsOf(reflect.TypeFor[Config]())

// envName returns the environment variable for a path: RHUMB_SECTION_KEY.
func envName(path string) string {
	return "RHUMB_" + strings.ToUpper(strings.ReplaceAll(path, ".", "_"))
}

// section returns the top-level key of a path.
func section(path string) string {
	name, _, _ := strings.Cut(path, ".")
	return name
}

// applySettings overrides the file with environment variables, then with flags. It returns the
// origin of each overridden path.
func applySettings(v *viper.Viper, doc *strict.Document, src Source) map[string]string {
	origins := map[string]string{}
	byPath, byVariable := map[string]strict.Setting{}, map[string]strict.Setting{}
	for _, s := range settings {
		byPath[s.Path] = s
		byVariable[envName(s.Path)] = s
	}
	names := slices.Sorted(maps.Keys(byVariable))
	for _, entry := range src.Environ {
		name, text, _ := strings.Cut(entry, "=")
		s, known := byVariable[name]
		switch {
		case link.MatchString(text): // set by Kubernetes, such as RHUMB_DIRECTOR_REDIRECT_PORT for a Service rhumb-director-redirect
		case known:
			apply(v, doc, origins, "env "+name, s, text)
		case looksLikeSetting(name, names):
			doc.Report(strict.Problem{Source: "env " + name, What: "no such setting", Remedy: envRemedy(name, names)})
		}
	}
	for _, entry := range src.Set {
		path, text, found := strings.Cut(entry, "=")
		s, known := byPath[path]
		switch {
		case !found:
			doc.Report(strict.Problem{Source: "flag --set", What: "no \"=\" in " + strict.QuoteKey(entry), Remedy: "write --set zone.ttl=30s"})
		case !known:
			doc.Report(strict.Problem{Source: "flag --set", Path: strict.QuoteKey(path), What: "no such setting", Remedy: "use the full path of a setting, like zone.ttl"})
		default:
			apply(v, doc, origins, "flag --set", s, text)
		}
	}
	for _, flag := range src.Flags {
		apply(v, doc, origins, "flag "+flag.Name, byPath[flag.Path], flag.Value)
	}
	return origins
}

// apply parses text and assigns it to one setting. List items are comma-separated.
func apply(v *viper.Viper, doc *strict.Document, origins map[string]string, source string, s strict.Setting, text string) {
	path := s.Path
	fail := func(what, remedy string) {
		doc.Taint(path)
		doc.Report(strict.Problem{Source: source, Path: path, What: what, Remedy: remedy})
	}
	if role := section(path); (role == "agent" || role == "director") && !doc.Has(role) {
		fail("the file has no section "+role, "add the section or unset this")
		return
	}
	var value any
	switch {
	case s.Type.Kind() != reflect.Slice:
		scalar, err := strict.ParseScalar(s.Type, text)
		if err != nil {
			fail(err.Error(), "write "+strict.Sample(s.Type))
			return
		}
		value = scalar
	case strict.IsMapping(s.Type.Elem()):
		fail("a list of mappings can only be given in the file", "move it there")
		return
	default:
		items, err := parseList(s.Type.Elem(), text)
		if err != nil {
			fail(err.Error(), "write "+strict.Sample(s.Type.Elem())+", separated by commas")
			return
		}
		value = items
	}
	doc.Untaint(path) // a valid override replaces an invalid value in the file
	origins[path] = source
	v.Set(path, value)
}

// parseList parses a comma-separated list, which may be empty.
func parseList(item reflect.Type, text string) ([]any, error) {
	items := []any{}
	if text == "" {
		return items, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		scalar, err := strict.ParseScalar(item, strings.TrimSpace(part))
		if err != nil {
			return nil, err
		}
		items = append(items, scalar)
	}
	return items, nil
}

// serviceLink matches the variables that Kubernetes injects for a Service named rhumb-*. They start with
// RHUMB_ but are not settings, so they are ignored.
var serviceLink = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP)(_\w+)?)?)$`)

// link matches the value of a *_PORT variable that Kubernetes injects, whose name can collide with
// that of a setting.
var link = regexp.MustCompile(`^(tcp|udp|sctp)://[\d.:\[\]a-fA-F]+$`)

// looksLikeSetting reports whether an unknown variable starts with a section name or resembles a
// known variable. Others, such as RHUMB_VERSION, are ignored.
func looksLikeSetting(name string, known []string) bool {
	if !strings.HasPrefix(name, "RHUMB_") || serviceLink.MatchString(name) {
		return false
	}
	return spelling.Nearest(name, known) != "" || slices.ContainsFunc(settings, func(s strict.Setting) bool {
		return strings.HasPrefix(name, envName(section(s.Path))+"_")
	})
}

// envRemedy is the remedy for an unknown variable.
func envRemedy(name string, known []string) string {
	if best := spelling.Nearest(name, known); best != "" {
		return "did you mean " + best + "?"
	}
	return "unset it, or use the form RHUMB_SECTION_KEY"
}

// SettingOf returns the path of the setting that an environment variable gives, or "".
func SettingOf(variable string) string {
	for _, s := range settings {
		if envName(s.Path) == variable {
			return s.Path
		}
	}
	return ""
}

// ValueOf returns the YAML value that the text of a variable stands for in the setting at path.
func ValueOf(path, text string) *yaml.Node {
	i := slices.IndexFunc(settings, func(s strict.Setting) bool { return s.Path == path })
	if i < 0 || settings[i].Type.Kind() != reflect.Slice {
		return scalarOf(text)
	}
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		list.Content = append(list.Content, scalarOf(strings.TrimSpace(item)))
	}
	return list
}

func scalarOf(text string) *yaml.Node {
	node := &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	if node.ShortTag() == "!!null" {
		node.Tag = "!!str"
	}
	return node
}
