package usagesum

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// diagnose returns why a file that begins with head has no records, and the remedy.
func diagnose(head []byte) string {
	line, _, _ := bytes.Cut(bytes.TrimSpace(head), []byte("\n"))
	err := json.Unmarshal(line, new(usage.Record))
	wrongType, isWrongType := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case bytes.HasPrefix(line, []byte("[")):
		return "it is a JSON array, so convert it to one record per line with jq -c '.[]'"
	case bytes.Contains(line, []byte("}\r{")):
		return `its lines end in carriage returns, so convert it with tr '\r' '\n'`
	case !bytes.HasPrefix(line, []byte("{")):
		return "pass usage files in UTF-8, uncompressed or compressed with gzip (see agent.usage.file)"
	case isWrongType:
		return fmt.Sprintf("the field %s is a JSON %s, so write it as the agent does, with numbers unquoted", wrongType.Field, wrongType.Value)
	case errors.As(err, new(*time.ParseError)):
		return "write times like 2026-12-01T15:04:05Z"
	default:
		return "each line must be one JSON object with a time and an outcome (see agent.usage.file)"
	}
}
