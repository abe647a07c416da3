package repocheck

import (
	"flag"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var installedManual = flag.String("manual", "", "`directory` of an installed release's manual, for TestReleasedLinks")

var (
	codeBlock    = regexp.MustCompile("(?ms)^```.*?^```")
	heading      = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation  = regexp.MustCompile(`[^\w -]`)
	relativeLink = regexp.MustCompile(`\]\(([^):\s]+)\)`)
	// pageMention matches a page that an alert, message, unit or comment names by its path from the repository's root.
	pageMention = regexp.MustCompile(`\b(docs/[a-z/-]+|(cmd|deploy|director|gossip|internal|regions|simulations)/[a-z/]*README)\.md(#[a-z-]+)?`)
)

// brokenLinks returns the links in the named file that lead to no file or heading of repo.
func brokenLinks(repo fs.FS, name, text string) []string {
	return slices.DeleteFunc(linkTargets(name, text), func(target string) bool { return targetExists(repo, target) })
}

// linkTargets returns the links of the named file as paths from the repository's root, with their anchors.
func linkTargets(name, text string) []string {
	if path.Ext(name) != ".md" {
		if !strings.Contains(text, ".md") {
			return nil // skips the slow regular expression for almost all files
		}
		return pageMention.FindAllString(text, -1)
	}
	var targets []string
	for _, link := range relativeLink.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		if strings.HasPrefix(link[1], "#") {
			targets = append(targets, name+link[1])
		} else {
			targets = append(targets, path.Join(path.Dir(name), link[1]))
		}
	}
	return targets
}

func targetExists(repo fs.FS, target string) bool {
	file, anchor, _ := strings.Cut(target, "#")
	if anchor == "" {
		_, err := fs.Stat(repo, file)
		return err == nil
	}
	page, err := fs.ReadFile(repo, file)
	if err != nil {
		return false
	}
	for _, match := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(string(page), ""), -1) {
		title := punctuation.ReplaceAllString(strings.ToLower(match[1]), "")
		if strings.ReplaceAll(title, " ", "-") == anchor {
			return true
		}
	}
	return false
}

func TestLinks(t *testing.T) {
	for name, data := range ourFiles(t) {
		if strings.HasPrefix(name, "cmd/internal/compat/testdata/") {
			continue // written by earlier releases
		}
		for _, target := range brokenLinks(os.DirFS(root), name, string(data)) {
			t.Errorf("%s links to %s, which does not exist", name, target)
		}
	}
}

// TestReleasedLinks checks the links among the files of a release, which has no source packages.
func TestReleasedLinks(t *testing.T) {
	dir := *installedManual
	if dir == "" {
		ourFiles(t) // makes go test's cache depend on the files that the script copies
		dir = t.TempDir()
		if _, err := run(t.Context(), root, "deploy/release/manual", dir); err != nil {
			t.Fatal(err)
		}
	}
	release := os.DirFS(dir)
	if !targetExists(release, "README.md#manual") {
		t.Fatalf("%s lacks the manual's index", dir)
	}
	err := fs.WalkDir(release, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || name == "rhumb" {
			return err
		}
		data, err := fs.ReadFile(release, name)
		for _, target := range brokenLinks(release, name, string(data)) {
			t.Errorf("%s links to %s, which a release lacks; put what users need in docs/, and git add new files", name, target)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestBrokenLinks(t *testing.T) {
	const page = "docs/keys.md"
	repo := fstest.MapFS{page: {Data: []byte("## A key's `rate`\n```\n# comment\n```\n")}}
	for _, c := range []struct {
		name, text string
		want       []string
	}{
		{page, "[a](#a-keys-rate) [b](../docs) [c](https://example.com/gone.md)", nil},
		{page, "```\nlist[0](gone)\n```", nil},
		{page, "[a](../gone.md) [b](keys.md#comment)", []string{"gone.md", page + "#comment"}},
		{"alert.yaml", "see " + page + "#a-keys-rate.", nil},
		{"alert.yaml", "see " + page + "#gone.", []string{page + "#gone"}},
	} {
		if got := brokenLinks(repo, c.name, c.text); !slices.Equal(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.text, got, c.want)
		}
	}
}
