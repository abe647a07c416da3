package rhumbtest

import (
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"
)

// errorEvent matches the last line of a stream that has failed: a server-sent event, or one of Ollama's lines.
var errorEvent = regexp.MustCompile(`^(data:)? *\{\s*"error":|^data:.*"type":"(error|response\.failed)"`)

// ReadEvents reads the body of a gateway's response, and returns the result of [CheckEnd].
func ReadEvents(res *http.Response) (string, error) {
	text, err := io.ReadAll(res.Body)
	if kind := res.Header.Get("Content-Type"); res.StatusCode == http.StatusOK && (strings.Contains(kind, "event-stream") || strings.Contains(kind, "ndjson")) {
		err = CheckEnd(string(text), err)
	}
	return string(text), err
}

// CheckEnd returns an error unless a stream has ended as it should. readErr is nil after a normal end. A stream must break off
// if its last event is an error, and only then.
func CheckEnd(text string, readErr error) error {
	text = strings.TrimSpace(text)
	switch last := text[strings.LastIndexByte(text, '\n')+1:]; {
	case !errorEvent.MatchString(last):
		return readErr
	case readErr == nil:
		return errors.New("the response ended normally after an error event, so a client that skips the event takes it for whole")
	default:
		return nil
	}
}
