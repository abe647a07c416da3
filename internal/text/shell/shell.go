// Package shell quotes the words of commands that users copy into a POSIX shell.
package shell

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w@+/:.-]+$`)

// IsPlain reports whether a word needs no quotes.
func IsPlain(word string) bool { return plainWord.MatchString(word) }

// Quote quotes each word, and joins them with spaces.
func Quote(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return strings.Join(quoted, " ")
}

// Word quotes a word only if a shell would otherwise interpret it.
func Word(word string) string {
	if IsPlain(word) {
		return word
	}
	return Quote(word)
}

// Command joins words, and quotes those that need it.
func Command(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Word(word)
	}
	return strings.Join(quoted, " ")
}
