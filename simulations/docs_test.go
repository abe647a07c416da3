package simulations

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// paths lists the keys of a type as docs/drill-format.md writes them.
func paths(t reflect.Type, prefix string) []string {
	var all []string
	for i := range t.NumField() {
		f := t.Field(i)
		path, typ := prefix+f.Tag.Get("yaml"), f.Type
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		if typ.Kind() == reflect.Slice {
			path, typ = path+"[]", typ.Elem()
		}
		if typ.Kind() == reflect.Struct && typ != reflect.TypeFor[Bound]() {
			all = append(all, paths(typ, path+".")...)
			continue
		}
		all = append(all, path)
	}
	return all
}

// defaultAt returns the default drill's value at a path, using the first item of each list.
func defaultAt(v reflect.Value, path string) (reflect.Value, bool) {
	for key := range strings.SplitSeq(path, ".") {
		key, list := strings.CutSuffix(key, "[]")
		i := 0
		for v.Type().Field(i).Tag.Get("yaml") != key {
			i++
		}
		v = v.Field(i)
		if list && v.Len() == 0 || v.Kind() == reflect.Pointer {
			return v, false
		}
		if list {
			v = v.Index(0)
		}
	}
	return v, true
}

func TestDocs(t *testing.T) {
	text, err := os.ReadFile("../docs/drill-format.md")
	if err != nil {
		t.Fatal(err)
	}
	recorded, err := os.ReadFile("drills/README.md") // has the keys that only an export writes
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{} // defaults by key
	row := regexp.MustCompile("(?m)^\\| `([a-z0-9_.\\[\\]]+)` \\| ([^|]*?) ?\\| [^|]*\\|$")
	for _, m := range row.FindAllStringSubmatch(string(text)+string(recorded), -1) {
		rows[m[1]] = m[2]
	}
	want := paths(reflect.TypeFor[Drill](), "")
	drill := reflect.ValueOf(*DefaultDrill())
	for _, path := range want {
		documented, ok := rows[path]
		if !ok {
			t.Errorf("docs/drill-format.md has no row for %s", path)
			continue
		}
		v, ok := defaultAt(drill, path)
		if !ok || documented == "" || strings.Contains(documented, " ") || strings.HasPrefix(path, "clients.") && strings.Contains(path, "[]") || path == "name" {
			continue // described in words, or absent from the default drill
		}
		is := fmt.Sprint(v.Interface())
		if text, ok := codec.Texts[v.Type()]; ok {
			is = text.Format(v.Interface(), "")
		}
		if d, err := time.ParseDuration(documented); err == nil && v.Type() == reflect.TypeFor[time.Duration]() {
			documented = d.String()
		}
		if is != documented {
			t.Errorf("docs/drill-format.md has the default %q of %s, which is %s", documented, path, is)
		}
	}
	for path := range rows {
		if strings.Contains(path, ".") && !slices.Contains(want, path) {
			t.Errorf("docs/drill-format.md has %s, which no drill has", path)
		}
	}
	for _, f := range Faults {
		needs := f.Needs
		if f.Do == Weather {
			needs = []string{"loss|delay"}
		}
		if line := fmt.Sprintf("| `%s` | %s |%s | ", f.Do, code(needs), strings.TrimRight(" "+code(f.May), " ")); !strings.Contains(string(text), line) {
			t.Errorf("docs/drill-format.md lacks %q", line)
		}
	}
	for _, name := range slices.Concat(Kinds(), GPUs) {
		if !strings.Contains(string(text), "`"+name+"`") {
			t.Errorf("docs/drill-format.md lacks %s", name)
		}
	}
}

func code(keys []string) string {
	var parts []string
	for _, key := range keys {
		parts = append(parts, "`"+strings.ReplaceAll(key, "|", "` or `")+"`")
	}
	return strings.Join(parts, ", ")
}

// TestDocsExample reads the drills in the manual.
func TestDocsExample(t *testing.T) {
	for _, page := range []string{"docs/drills.md", "docs/drill-format.md"} {
		text, err := os.ReadFile("../" + page)
		if err != nil {
			t.Fatal(err)
		}
		examples := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(text, -1)
		examples = slices.DeleteFunc(examples, func(m [][]byte) bool { return strings.HasPrefix(string(m[1]), "autoscaling:") }) // the chart's values
		if len(examples) == 0 {
			t.Errorf("%s has no YAML examples", page)
		}
		for _, m := range examples {
			if d, err := Parse("docs.yaml", m[1]); err != nil || len(d.Timeline) != 1 || len(d.Want) != 2 {
				t.Errorf("%s: %v, %+v", page, err, d)
			}
		}
	}
}
