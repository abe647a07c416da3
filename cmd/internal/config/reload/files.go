package reload

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// references caches the list of files that one version of the configuration file refers to. The version is
// identified by the digest (SHA-256 hash) of the file's contents.
type references struct {
	version digest
	files   []file
}

// file is a referenced file or directory.
type file struct {
	setting, path string
	live          bool // a change of its contents applies without a restart
}

// files returns the input files that c references. It omits the files that the daemon itself
// writes, whose settings have the tag file:"output".
func files(c *config.Config) []file {
	out := []file{}
	collect(reflect.ValueOf(c).Elem(), "", false, &out)
	return out
}

// Inputs returns the paths of the files and directories that a daemon reads, by setting.
func Inputs(c *config.Config) map[string]string {
	paths := map[string]string{}
	for _, f := range files(c) {
		paths[f.setting] = f.path
	}
	return paths
}

// collect appends the files that the settings in struct v name. Nested fields inherit the tag
// reload:"live". The items of a list are searched only if it has the tag file:"input".
func collect(v reflect.Value, prefix string, live bool, out *[]file) {
	for t, f := range v.Fields() {
		if !t.IsExported() {
			continue
		}
		key := t.Tag.Get("mapstructure")
		path, isLive := strict.Join(prefix, key), live || t.Tag.Get("reload") == "live"
		if f = reflect.Indirect(f); !f.IsValid() {
			continue
		}
		isFile := strings.HasSuffix(key, "_file") || key == "file" || strings.HasSuffix(key, "_dir")
		switch {
		case t.Tag.Get("file") == "output":
		case t.Tag.Get("file") == "input":
			for j := range f.Len() {
				collect(f.Index(j), fmt.Sprintf("%s[%d]", path, j), isLive, out)
			}
		case strict.IsMapping(f.Type()):
			collect(f, path, isLive, out)
		case isFile && f.Kind() == reflect.String && f.String() != "":
			*out = append(*out, file{path, f.String(), isLive})
		case key == "files":
			for j := range f.Len() {
				*out = append(*out, file{fmt.Sprintf("%s[%d]", path, j), f.Index(j).String(), isLive})
			}
		}
	}
}

type digest [sha256.Size]byte

// sum combines several digests into one.
func sum(parts []digest) digest {
	h := sha256.New()
	for _, p := range parts {
		_, _ = h.Write(p[:]) // never fails
	}
	return digest(h.Sum(nil))
}

// digestCache caches file digests by path.
type digestCache map[string]cacheEntry

// cacheEntry is a file's digest and its metadata when it was read.
type cacheEntry struct {
	info os.FileInfo
	sum  digest
}

const (
	// maxAlwaysRead is the size, in bytes, up to which a file is read on every poll, so that coarse
	// timestamps cannot hide a change. Rereading a 100 MB GeoIP database would cost a tenth of a core, so
	// larger files are reread only when their size, modification time or inode changes.
	maxAlwaysRead = 1 << 20

	// maxWatched bounds the size of a watched file. It exceeds the largest GeoIP database.
	maxWatched = 1 << 30
)

// ofDir returns a digest of the names and contents of the files in a directory.
func (m digestCache) ofDir(path string) digest {
	entries, err := os.ReadDir(path)
	if err != nil {
		return sha256.Sum256([]byte(err.Error()))
	}
	var parts []digest
	for _, e := range entries {
		file := filepath.Join(path, e.Name())
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // follow links, which Kubernetes Secrets use
			parts = append(parts, sha256.Sum256([]byte(e.Name())), m.of(file))
		}
	}
	return sum(parts)
}

// of returns the digest of a file or directory, or of the error if it cannot be read.
func (m digestCache) of(path string) digest {
	info, err := os.Stat(path)
	if err == nil && info.IsDir() {
		return m.ofDir(path)
	}
	if err == nil && (!info.Mode().IsRegular() || info.Size() > maxWatched) {
		err = errors.New("not a regular file, or too large to watch")
	}
	if err != nil {
		return sha256.Sum256([]byte(err.Error()))
	}
	was, known := m[path]
	if known && info.Size() > maxAlwaysRead && os.SameFile(info, was.info) && info.Size() == was.info.Size() && info.ModTime().Equal(was.info.ModTime()) {
		return was.sum
	}
	text, err := os.ReadFile(path)
	if err != nil {
		text = []byte(err.Error())
	}
	m[path] = cacheEntry{info, sha256.Sum256(text)}
	return m[path].sum
}

// ofPending returns a digest of the withdrawals that a keys file lacks, because its disk is full. Any other file has none.
func ofPending(path string) digest {
	names, _ := keysfile.Pending(path) // loading the file reports the error
	return sha256.Sum256([]byte(strings.Join(names, "\n")))
}

// contents returns the digests of c's reloadable or non-reloadable files, keyed by setting.
func (m digestCache) contents(c *config.Config, live bool) map[string]digest {
	out := map[string]digest{}
	for _, f := range files(c) {
		if f.live == live {
			out[f.setting] = m.of(f.path)
		}
	}
	return out
}

// changed describes the settings whose file contents differ.
func changed(was, is map[string]digest) (settings []string) {
	for _, setting := range slices.Sorted(maps.Keys(is)) {
		if old, ok := was[setting]; ok && old != is[setting] {
			settings = append(settings, "the content of "+setting)
		}
	}
	return settings
}
