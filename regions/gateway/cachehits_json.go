package gateway

import (
	"strconv"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

// This file reads and writes the small objects that cachehits.go edits. It keeps the order of their members.

// jsonMember is a member of an object. Its name is as it stands between the quotes.
type jsonMember struct{ name, value []byte }

type jsonMembers []jsonMember

// parseMembers returns the members of a JSON object in their order, or false for any other text.
func parseMembers(object []byte) (jsonMembers, bool) {
	all := make(jsonMembers, 0, 8)
	at := jsontext.Skip(object, 0, '{')
	for next := at; next >= 0; next = jsontext.Skip(object, at, ',') {
		name := jsontext.SkipSpace(object, next)
		nameEnd := jsontext.SkipString(object, name)
		value := jsontext.SkipSpace(object, jsontext.Skip(object, nameEnd, ':'))
		end := jsontext.SkipValue(object, value)
		if end < 0 {
			break
		}
		all = append(all, jsonMember{object[name+1 : nameEnd-1], object[value:end]})
		at = end
	}
	return all, jsontext.Skip(object, at, '}') >= 0
}

// get returns the value of a member, or nil.
func (all jsonMembers) get(name string) []byte {
	for _, m := range all {
		if string(m.name) == name {
			return m.value
		}
	}
	return nil
}

// sum returns the value of the member named total, plus the counts named parts if it is a count itself.
func (all jsonMembers) sum(total string, parts ...string) []byte {
	sum, err := strconv.Atoi(string(all.get(total)))
	if err != nil {
		return all.get(total)
	}
	for _, part := range parts {
		count, _ := strconv.Atoi(string(all.get(part))) // 0 if it is missing or null
		sum += count
	}
	return strconv.AppendInt(nil, int64(sum), 10)
}

// objectText is the text of a JSON object without its closing brace. It is empty until it has a member.
type objectText []byte

func (o objectText) with(name, value []byte) objectText {
	before := byte(',')
	if len(o) == 0 {
		before = '{'
	}
	return append(append(append(append(o, before, '"'), name...), '"', ':'), value...)
}

func (o objectText) closed() []byte {
	if len(o) == 0 {
		return []byte("{}")
	}
	return append(o, '}')
}
