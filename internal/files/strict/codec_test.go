package strict

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

type color string

type leaf struct {
	Name  string        `yaml:"name"`
	Wait  time.Duration `yaml:"wait"`
	Color color         `yaml:"color"`
	Deep  *leaf         `yaml:"deep"`
}

type tree struct {
	On     bool    `yaml:"on"`
	Count  int     `yaml:"count"`
	Seed   uint64  `yaml:"seed"`
	Half   float64 `yaml:"half"`
	Leaves []leaf  `yaml:"leaves"`
	secret int
}

var small = Codec{
	Texts: map[reflect.Type]Text{reflect.TypeFor[color](): {
		Like: "a color, like red",
		Parse: func(text string, _ reflect.StructTag) (any, error) {
			if text == "" || text == "loud" {
				return nil, errors.New("is no color")
			}
			return color(text), nil
		},
		Format: func(v any, _ reflect.StructTag) string { return string(v.(color)) },
	}},
	Terse: map[reflect.Type]bool{reflect.TypeFor[leaf](): true},
}

func TestDecode(t *testing.T) {
	for text, want := range map[string]string{
		"on: true\ncount: -3\nseed: 7\nhalf: 1\nleaves: [{name: 5, wait: 1m, color: red, deep: {name: x}}]": "",
		"on: 1":                                  "on: \"1\" is not true or false",
		"count: 1.5":                             "count: \"1.5\" is not a whole number",
		"count: 0x10":                            "count: \"0x10\" is not a whole number",
		"seed: -1":                               "seed: \"-1\" is not a whole number",
		"on: true\nON: false":                    "on: is already set on line 1",
		"half: .inf":                             "half: \".inf\" is not a number",
		"half: {}":                               "half: is not a single value; set it to a number, like 0.5",
		"secret: 1":                              "secret: no such key",
		"? [a]\n: 1":                             "no such key",
		"leaves: [{color: loud}]":                "leaves[0].color: is no color; write a color, like red",
		"leaves: [{deep: {deep: 3}}]":            "leaves[0].deep.deep: is not a mapping",
		"a: !!binary x\nleaves":                  "invalid YAML",
		"\"" + strings.Repeat("k", 70) + "\": 1": "no such key; valid keys are on, count",
	} {
		var into tree
		err := small.Read("f", []byte(text), &into).Err()
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%.60q: %v, want %q", text, err, want)
		}
	}
}

func TestOrdinaryFormsDecodeLikeCleanOnes(t *testing.T) {
	want := tree{On: true, Count: 10, Seed: 1000, Half: 0.5, Leaves: []leaf{{Name: "true", Wait: 24 * time.Hour}, {Name: "b", Wait: 24 * time.Hour}}}
	text := "\ufeffOn: Yes\r\nCOUNT: 010\r\nseed: 1e3\r\nhalf: '0.5'\r\nleaves: [&a {name: true, wait: 1 day}, {<<: *a, name: b}]\r\n---\r\n"
	var got tree
	doc := small.Read("f", []byte(text), &got)
	if err := doc.Err(); err != nil || !reflect.DeepEqual(got, want) || !doc.Has("count") {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestEncode(t *testing.T) {
	v := tree{On: true, Count: -1, Seed: 1 << 63, Half: 1e-9, Leaves: []leaf{{Name: "true", Wait: time.Minute, Deep: &leaf{Color: "red"}}, {Name: "a: b\n\u2028#"}}, secret: 1}
	data, err := small.Encode(v)
	if err != nil {
		t.Fatal(err)
	}
	var back tree
	if err := small.Read("f", data, &back).Err(); err != nil {
		t.Fatalf("%v\nof\n%s", err, data)
	}
	if v.secret = 0; !reflect.DeepEqual(v, back) {
		t.Errorf("%+v, want %+v, of\n%s", back, v, data)
	}
	if _, err := small.Encode(struct {
		F func() `yaml:"f"`
	}{}); err == nil {
		t.Error("encoding a function succeeded")
	}
}
