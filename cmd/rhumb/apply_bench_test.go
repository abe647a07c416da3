package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// BenchmarkApply applies a file of 10,000 new keys to a gateway that is not running.
func BenchmarkApply(b *testing.B) {
	for _, imports := range []bool{false, true} {
		b.Run(fmt.Sprintf("sha256=%v", imports), func(b *testing.B) {
			var text strings.Builder
			text.WriteString("teams: [{name: lab}]\nkeys:\n")
			for i := range 10_000 {
				fmt.Fprintf(&text, "- id: key-%d\n  team: lab\n  models: [llama]\n  limits: {tokens_per_day: %dk}\n", i, 1+i)
				if imports {
					fmt.Fprintf(&text, "  sha256: \"%x\"\n", sha256.Sum256(fmt.Append(nil, i)))
				}
			}
			file := filepath.Join(b.TempDir(), "access.yaml")
			if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				b.Setenv(home.Variable, b.TempDir())
				if code := run(b.Context(), []string{"apply", file}, io.Discard, io.Discard); code != exitOK {
					b.Fatalf("exit %d", code)
				}
			}
		})
	}
}
