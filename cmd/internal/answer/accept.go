package answer

import "regexp"

var plainWord = regexp.MustCompile(`^[\w@+/:.-]+$`)

// AcceptFlag returns the flag that accepts a single copy, as it is written in a shell.
func AcceptFlag(name string) string {
	if !plainWord.MatchString(name) {
		name = shellWords(name)
	}
	return "--accept " + name
}
