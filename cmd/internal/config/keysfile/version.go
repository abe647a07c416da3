package keysfile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// Version is a keys file as it was at one time.
type Version struct {
	Keys []keyring.Key
	path string
	text []byte
}

// Open reads a keys file. One that does not exist has no keys.
func Open(path string) (*Version, error) {
	if to, err := filepath.EvalSymlinks(path); err == nil && path != "" {
		path = to
	}
	text, err := read(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	keys, err := parse(path, text)
	return &Version{keys, path, text}, err
}

// Text returns the file's text.
func (v *Version) Text() []byte { return v.text }

// Used returns the file's marks.
func (v *Version) Used() Marks {
	marks := Marks{}
	var doc yaml.Node
	if yaml.Unmarshal(v.text, &doc) == nil && len(doc.Content) > 0 {
		marks = readMarks(doc.Content[0])
	}
	marks.addTokens(v.Keys)
	return marks
}

// Draft prepares a file in which the given keys replace those of the same ID, and a nil key removes one. save writes it
// atomically, unless the file has changed since [Open].
func (v *Version) Draft(changed map[string]*keyring.Key) (save func() error, err error) {
	text, err := v.revised(changed)
	return func() error { return v.replace(text) }, err
}

func (v *Version) revised(changed map[string]*keyring.Key) ([]byte, error) {
	text, keys, err := v.withNew(changed)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", v.path, err)
	}
	return revise(v.path, "some keys", text, keys, func(list *yaml.Node) (want []keyring.Key, err error) {
		items := list.Content
		list.Content = nil
		for i, k := range keys {
			next, isChanged := changed[k.ID]
			if isChanged && next == nil {
				continue
			}
			if isChanged && i < len(v.Keys) {
				if err := rewrite(items[i], Entry(k), Entry(*next)); err != nil {
					return nil, err
				}
				k = *next
			}
			want = append(want, k)
			list.Content = append(list.Content, items[i])
		}
		_, err = keyring.New(make([]byte, keyring.HashSize), want) // as the gateway will
		return want, err
	})
}

// withNew returns the file's text and keys after appending the changed keys that it lacks.
func (v *Version) withNew(changed map[string]*keyring.Key) (text []byte, keys []keyring.Key, err error) {
	added := maps.Clone(changed)
	for i := range v.Keys {
		delete(added, v.Keys[i].ID)
	}
	keys = slices.Clone(v.Keys)
	var entries strings.Builder
	for _, id := range slices.Sorted(maps.Keys(added)) {
		if k := added[id]; k != nil {
			keys = append(keys, *k)
			entries.WriteString(Entry(*k))
		}
	}
	if entries.Len() == 0 {
		return v.text, keys, nil
	}
	text, err = extend(slices.Clone(v.text), entries.String())
	return text, keys, err
}

func (v *Version) replace(text []byte) error {
	unlock, err := atomicfile.LockDir(filepath.Dir(v.path))
	if err != nil {
		return err
	}
	defer unlock()
	switch now, err := read(v.path); {
	case errors.Is(err, fs.ErrNotExist) && v.text == nil:
		return atomicfile.Write(v.path, text)
	case err != nil:
		return err
	case !bytes.Equal(now, v.text):
		return fmt.Errorf("something else has just changed %s", v.path)
	}
	return store(v.path, text)
}
