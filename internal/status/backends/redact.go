package backends

import "regexp"

// userInfo matches up to the last @ of a word, because a password may hold characters that a valid URL would escape.
var userInfo = regexp.MustCompile(`://\S*@`)

// Redact hides the user and password of each URL in text.
func Redact(text string) string { return userInfo.ReplaceAllString(text, "://xxxxx@") }
