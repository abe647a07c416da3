package jsontext

import (
	"strings"
	"testing"
)

func BenchmarkStringRun(b *testing.B) {
	for name, text := range map[string]string{
		"key":     `content":"and the rest of the event"}`,
		"plain":   strings.Repeat("word ", 400),
		"escapes": strings.Repeat(`fourteen bytes\n`, 128),
		"code":    strings.Repeat(`\tif err := run(\"step\"); err != nil {\n\t\treturn err\n\t}\n`, 32),
		"unicode": strings.Repeat(`\u4f60\u597d`, 170),
	} {
		b.Run(name, func(b *testing.B) {
			p := []byte(text)
			b.SetBytes(int64(StringRun(p)))
			for b.Loop() {
				StringRun(p)
			}
		})
	}
}
