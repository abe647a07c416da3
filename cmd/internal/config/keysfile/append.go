package keysfile

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// Entry formats k as an item of the "keys" list. Strings are quoted because YAML would read an
// all-digit hash as a number.
func Entry(k keyring.Key) string {
	var b strings.Builder
	fmt.Fprintf(&b, "- id: %q\n  %s\n", k.ID, hashSetting(k.Hash, k.Imported))
	if previous := &k.Previous; !previous.Until.IsZero() {
		fmt.Fprintf(&b, "  previous: {%s, until: %q}\n", hashSetting(previous.Hash, previous.Imported), previous.Until.Format(time.RFC3339))
	}
	b.WriteString(Settings(k))
	if k.Pruned {
		b.WriteString("  pruned: true\n")
	}
	return b.String()
}

func hashSetting(hash [keyring.HashSize]byte, imported bool) string {
	name := "hash"
	if imported {
		name = "sha256"
	}
	return fmt.Sprintf("%s: %q", name, hex.EncodeToString(hash[:]))
}

// Append atomically adds a key to a keys file, creating the file if needed. Concurrent calls are
// serialized. If the file is invalid or already has the ID, it is left unchanged.
func Append(path string, k keyring.Key) error {
	// Replace the target of a symbolic link, not the link.
	if to, err := filepath.EvalSymlinks(path); err == nil {
		path = to
	}
	unlock, err := atomicfile.LockDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer unlock()
	save := atomicfile.Replace
	data, err := read(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		data, save = nil, atomicfile.Write
	case err != nil:
		return err
	}
	keys, err := parse(path, data)
	if err != nil {
		return err
	}
	for _, have := range keys {
		if have.ID == k.ID {
			return fmt.Errorf("%s already has a key %q; choose another ID, or remove that entry", path, k.ID)
		}
	}
	data, err = extend(data, Entry(k))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	// Parse the result first, so that an encoding bug cannot lose keys.
	again, err := parse(path, data)
	if err != nil || len(again) != len(keys)+1 {
		return errors.Join(fmt.Errorf("cannot append to %s; add the entry by hand", path), err)
	}
	return save(path, data)
}

// extend adds an entry to a file's text and keeps its comments.
func extend(data []byte, entry string) ([]byte, error) {
	if len(bytes.TrimSpace(data)) == 0 {
		data = []byte("# API keys of the gateway (agent.auth.keys_file): hashes under the pepper, no secrets.\nkeys: []\n")
	}
	var doc, item yaml.Node
	if err := errors.Join(yaml.Unmarshal(data, &doc), yaml.Unmarshal([]byte(entry), &item)); err != nil {
		return nil, err
	}
	if len(doc.Content) == 0 { // comments only
		return append(bytes.TrimRight(data, "\n"), "\nkeys:\n"+entry...), nil
	}
	root := doc.Content[0]
	if len(root.Content) == 0 {
		root.Kind, root.Tag, root.Style, root.Value = yaml.MappingNode, "!!map", 0, ""
		root.Content = []*yaml.Node{{Kind: yaml.ScalarNode, Value: "keys"}, {Kind: yaml.SequenceNode}}
	}
	list := root.Content[len(root.Content)-1] // "keys" is last; earlier entries only define YAML anchors
	list.Style = 0
	list.Content = append(list.Content, item.Content[0].Content...)
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	err := errors.Join(e.Encode(&doc), e.Close())
	return out.Bytes(), err
}
