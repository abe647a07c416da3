// Package mark sets the names of models, regions and keys apart from the sentence around them. A name such as "us" or "big"
// would otherwise read as a word. Terminals show the marks as they are, and web pages replace them by another typeface.
package mark

import (
	"fmt"
	"strconv"
	"strings"
)

const delimiter = "`"

// Name returns a name in backticks. It quotes a name that backticks cannot enclose, or that could control a terminal.
func Name[T ~string](name T) string {
	isUnfit := func(r rune) bool { return r == '`' || !strconv.IsPrint(r) }
	if name == "" || strings.ContainsFunc(string(name), isUnfit) {
		return strings.ReplaceAll(strconv.Quote(string(name)), delimiter, `\x60`)
	}
	return delimiter + string(name) + delimiter
}

// Names returns [Name] of each name.
func Names[T ~string](names []T) []string {
	marked := make([]string, len(names))
	for i, name := range names {
		marked[i] = Name(name)
	}
	return marked
}

// List marks names, and joins them like [Join].
func List[T ~string](names []T) string { return Join(Names(names)) }

// Join joins items in a sentence. Of more than four, it names three and counts the rest.
func Join(items []string) string {
	const most = 3
	switch last := len(items) - 1; {
	case last > most:
		return fmt.Sprintf("%s and %d more", strings.Join(items[:most], ", "), len(items)-most)
	case last > 0:
		return strings.Join(items[:last], ", ") + " and " + items[last]
	default:
		return strings.Join(items, "")
	}
}

// Part is a piece of a sentence, without its marks.
type Part struct {
	Text   string
	IsName bool
}

// Split divides a sentence into its names and the text between them. A backtick without a partner stays text.
func Split(sentence string) (parts []Part) {
	for {
		before, rest, _ := strings.Cut(sentence, delimiter)
		name, after, isClosed := strings.Cut(rest, delimiter)
		if !isClosed {
			return append(parts, Part{Text: sentence})
		}
		parts = append(parts, Part{Text: before}, Part{Text: name, IsName: true})
		sentence = after
	}
}
