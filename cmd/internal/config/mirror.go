package config

import (
	"path/filepath"
	"strings"
)

// MirrorDir is where root keeps the current contents of the files that a service cannot open, each under its absolute path. Only
// tests change it.
var MirrorDir = "/etc/rhumb/mirror"

// MirrorOf returns the path that a file's mirror would have.
func MirrorOf(file string) string { return filepath.Join(MirrorDir, file) }

// Counterpart returns the original of a mirror, and the mirror of any other file.
func Counterpart(file string) string {
	if original, isMirror := strings.CutPrefix(file, MirrorDir+"/"); isMirror {
		return "/" + original
	}
	return MirrorOf(file)
}

// originalOrMirror returns the path from which this process reads a file. The original comes first.
func originalOrMirror(file string) string {
	if filepath.IsAbs(file) && openFile(MirrorOf(file), false) == nil && openFile(file, false) != nil {
		return MirrorOf(file)
	}
	return file
}
