package usagefile

import (
	"bytes"
	"encoding/json"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// appendRecord appends the line that encoding/json would write for r, in a quarter of the time.
func appendRecord(b []byte, r *usage.Record) []byte {
	b = append(r.Time.AppendFormat(append(b, recordStart...), time.RFC3339Nano), '"')
	b = appendString(b, `,"request_id":`, r.ID)
	b = appendString(b, `,"key":`, r.Key)
	b = appendOptional(b, `,"team":`, r.Team)
	b = appendOptional(b, `,"user":`, r.User)
	b = appendString(b, `,"client":`, r.Client)
	b = appendString(b, `,"route":`, r.Route)
	b = appendString(b, `,"model":`, r.Model)
	b = appendString(b, `,"requested_model":`, r.RequestedModel)
	b = appendString(b, `,"region":`, r.Region)
	b = appendOptional(b, `,"spilled_to":`, r.SpilledTo)
	b = appendOptional(b, `,"spilled_from":`, r.SpilledFrom)
	b = appendOptional(b, `,"pod":`, r.Pod)
	b = appendOptional(b, `,"provider":`, r.Provider)
	b = appendOptional(b, `,"geography":`, r.Geography)
	b = appendInt(b, `,"status":`, r.Status)
	b = appendOptional(b, `,"grpc_status":`, r.GRPCStatus)
	b = appendString(b, `,"outcome":`, string(r.Outcome))
	b = appendOptional(b, `,"reason":`, r.Reason)
	b = appendMillis(b, `,"took_ms":`, r.Took)
	b = appendMillis(b, `,"queue_ms":`, r.Queue)
	b = appendMillis(b, `,"ttft_ms":`, r.TTFT)
	b = appendInt(b, `,"input_tokens":`, r.Input)
	b = appendInt(b, `,"cached_tokens":`, r.Cached)
	b = appendInt(b, `,"output_tokens":`, r.Output)
	b = strconv.AppendBool(append(b, `,"estimated":`...), r.Estimated)
	b = appendIf(b, `,"cached_estimated":true`, r.CachedEstimated)
	if r.Cost != 0 {
		b = append(append(b, `,"cost":`...), r.Cost.String()...)
	}
	b = appendBasis(b, r.Pricing)
	b = appendInt(b, `,"retries":`, r.Retries)
	b = appendInt(b, `,"resumes":`, r.Resumes)
	if b = appendOptional(b, `,"trace_id":`, r.TraceID); r.Skipped != 0 {
		b = appendInt(b, `,"skipped":`, r.Skipped)
	}
	if r.Lost != 0 {
		b = appendInt(b, `,"lost":`, r.Lost)
	}
	b = appendOptional(b, `,"run":`, r.Run)
	if r.Seq != 0 {
		b = appendInt(b, `,"seq":`, r.Seq)
	}
	return append(b, "}\n"...)
}

func appendBasis(b []byte, basis usage.Basis) []byte {
	if basis == (usage.Basis{}) {
		return b
	}
	b = append(b, `,"pricing":`...)
	firstComma := len(b)
	b = appendOptional(b, `,"sought":`, basis.Sought)
	b = appendIf(b, `,"found":true`, basis.Found)
	if basis.Correction != 0 {
		b = appendInt(b, `,"correction":`, basis.Correction)
	}
	b = appendIf(b, `,"key_budget":true`, basis.KeyBudget)
	b = appendIf(b, `,"team_budget":true`, basis.TeamBudget)
	b = appendIf(b, `,"user_budget":true`, basis.UserBudget)
	b = appendIf(b, `,"counted":true`, basis.Counted)
	b = appendIf(b, `,"user_counted":true`, basis.UserCounted)
	b[firstComma] = '{'
	return append(b, '}')
}

func appendIf(b []byte, member string, wanted bool) []byte {
	if wanted {
		return append(b, member...)
	}
	return b
}

func appendInt[N int | int64](b []byte, key string, n N) []byte {
	return strconv.AppendInt(append(b, key...), int64(n), 10)
}

func appendMillis(b []byte, key string, d usage.Duration) []byte {
	b = append(b, key...)
	micros := time.Duration(d).Microseconds()
	if micros < 0 {
		b, micros = append(b, '-'), -micros
	}
	b = strconv.AppendInt(b, micros/1000, 10)
	if part := micros % 1000; part != 0 {
		b = bytes.TrimRight(append(b, '.', '0'+byte(part/100), '0'+byte(part/10%10), '0'+byte(part%10)), "0")
	}
	return b
}

func appendOptional(b []byte, key, text string) []byte {
	if text == "" {
		return b
	}
	return appendString(b, key, text)
}

func appendString(b []byte, key, text string) []byte {
	b = append(b, key...)
	for _, c := range []byte(text) {
		if c < '-' || c > 'z' || c == '<' || c == '>' || c == '\\' {
			quoted, _ := json.Marshal(text) // cannot fail for a string
			return append(b, quoted...)
		}
	}
	return append(append(append(b, '"'), text...), '"')
}
