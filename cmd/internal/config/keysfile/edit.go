package keysfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

// ParseExpiry parses a time in RFC 3339 format or a date, which stands for the start of that day in UTC.
func ParseExpiry(text string) (time.Time, bool) {
	for _, layout := range [...]string{time.RFC3339, "2006-01-02 15:04:05Z07:00", "2006-01-02T15:04:05Z0700", time.DateOnly} {
		// The zero time would mean "never", so years before 1970 are not accepted.
		if t, err := time.Parse(layout, text); err == nil && t.Unix() >= 0 && t.UTC().Year() <= 9999 {
			return t.UTC().Truncate(time.Second), true
		}
	}
	return time.Time{}, false
}

// Remove atomically removes keys from a keys file, which must have the first of them. See also [ErrPending].
func Remove(path string, ids ...string) error {
	if len(ids) == 0 {
		return nil
	}
	return edit(path, ids[0], func(list *yaml.Node, keys []keyring.Key, _ int) []keyring.Key {
		for i, k := range slices.Backward(keys) {
			if slices.Contains(ids, k.ID) {
				list.Content = slices.Delete(list.Content, i, i+1)
				keys = slices.Delete(keys, i, i+1)
			}
		}
		return keys
	})
}

// Update atomically changes the settings of a key in a keys file. See also [ErrPending].
func Update(path, id string, change func(*keyring.Key) error) error {
	var invalid error
	err := edit(path, id, func(list *yaml.Node, keys []keyring.Key, i int) []keyring.Key {
		k := keys[i]
		invalid = change(&k)
		if invalid == nil {
			invalid = rewrite(list.Content[i], Entry(keys[i]), Entry(k))
		}
		if invalid == nil {
			keys[i] = k
		}
		return keys
	})
	return cmp.Or(invalid, err)
}

// rewrite replaces the settings of an entry that differ between two results of [Entry]. The others keep their comments
// and anchors.
func rewrite(entry *yaml.Node, before, after string) error {
	var old, next []map[string]any
	var doc yaml.Node
	if err := errors.Join(yaml.Unmarshal([]byte(before), &old), yaml.Unmarshal([]byte(after), &next), yaml.Unmarshal([]byte(after), &doc)); err != nil {
		return err
	}
	written := doc.Content[0].Content[0]
	for name := range old[0] {
		if _, stays := next[0][name]; stays {
			continue
		}
		at := settingIndex(entry, name)
		if at < 0 || settingIndex(entry, "<<") >= 0 { // the entry may inherit the setting
			entry.Content = written.Content
			return nil
		}
		entry.Content = slices.Delete(entry.Content, at, at+2)
	}
	for pair := range slices.Chunk(written.Content, 2) {
		name := pair[0].Value
		if reflect.DeepEqual(old[0][name], next[0][name]) {
			continue
		}
		if at := settingIndex(entry, name); at >= 0 {
			entry.Content[at+1] = pair[1]
		} else {
			entry.Content = append(entry.Content, pair...)
		}
	}
	return nil
}

// settingIndex returns the position of a name in a mapping's content, or -1.
func settingIndex(mapping *yaml.Node, name string) int {
	for n := 0; n+1 < len(mapping.Content); n += 2 {
		if mapping.Content[n].Value == name {
			return n
		}
	}
	return -1
}

// edit changes one entry of a keys file and keeps its comments. change edits the YAML list, and returns the
// keys that the file must then hold. If it holds any others, for example because another entry refers to an
// anchor in this one, the file is left unchanged.
func edit(path, id string, change func(list *yaml.Node, keys []keyring.Key, i int) []keyring.Key) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	unlock, err := atomicfile.LockDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer unlock()
	data, err := read(path)
	if err != nil {
		return err
	}
	keys, err := parse(path, data)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(keys, func(k keyring.Key) bool { return k.ID == id })
	if i < 0 {
		return noSuchKey(path, id, keys)
	}
	var after []keyring.Key
	data, err = revise(path, fmt.Sprintf("the key %q", id), data, keys, func(list *yaml.Node) ([]keyring.Key, error) {
		after = change(list, slices.Clone(keys), i)
		return after, nil
	})
	if err != nil {
		return err
	}
	return leavePending(path, keys, after, i, store(path, data))
}

// revise returns the new text of a file that holds keys. change is as for [edit], and what names its subject.
func revise(path, what string, data []byte, keys []keyring.Key, change func(list *yaml.Node) ([]keyring.Key, error)) ([]byte, error) {
	byHand := fmt.Errorf("%s: cannot change %s without affecting others, because the file shares settings between them; edit it by hand", path, what)
	var doc yaml.Node
	if err := yaml.Unmarshal(data, &doc); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	list := keysNode(&doc)
	if list == nil || len(list.Content) != len(keys) {
		return nil, byHand
	}
	want, err := change(list)
	if err == nil {
		updateMarks(doc.Content[0], keys, want)
		data, err = encode(&doc)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(data) > maxSize {
		return nil, fmt.Errorf("%s would exceed %d MiB; remove some keys", path, maxSize>>20)
	}
	areAlike := func(a, b keyring.Key) bool { return reflect.DeepEqual(a, b) }
	if got, err := parse(path, data); err != nil || !slices.EqualFunc(got, want, areAlike) {
		return nil, byHand
	}
	return data, nil
}

// keysNode returns the value of "keys" in a document that has one, and otherwise nil.
func keysNode(doc *yaml.Node) *yaml.Node {
	root := doc.Content[0]
	if at := settingIndex(root, "keys"); at >= 0 {
		return root.Content[at+1]
	}
	return nil
}

func noSuchKey(path, id string, keys []keyring.Key) error {
	ids := make([]string, len(keys))
	for i, k := range keys {
		ids[i] = k.ID
	}
	if near := spelling.Nearest(id, ids); near != "" {
		return fmt.Errorf("%s has no key %q; did you mean %s?", path, id, near)
	}
	return fmt.Errorf("%s has no key %q; see rhumb keys list", path, id)
}

// encode formats a YAML document with an indentation of two spaces.
func encode(doc *yaml.Node) ([]byte, error) {
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	if err := errors.Join(e.Encode(doc), e.Close()); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}
