package peek

import "bytes"

// This file finds the content parts that hold an image, a sound or a video, and the members by which an engine looks those up
// in its caches.

// The members of a content part that name its media.
const (
	// MediaID replaces the content as the key of vLLM's caches.
	MediaID = "uuid"
	// MediaHash is a member of a part's image_url, which SGLang can be told to trust without reading the image.
	MediaHash = "content_hash"
)

// maxPartDepth is the nesting level of a part in a batch of chats. Deeper objects, such as the arguments of a tool call, are
// text for the model.
const maxPartDepth = 6

// partKey is a key that matters to the search.
type partKey uint8

const (
	otherKey partKey = iota
	partsKey
	imageKey
	idKey
	hashKey
)

// partFinder is the state of the search.
type partFinder struct {
	key     partKey // of the value that comes next
	isMedia bool    // that value holds media, unless it is null or an empty list
	// lists and images have a bit per level, which is set for a list of parts, and for the image_url of a part.
	lists, images uint16
	found         Member // the member that is being read
	depth         int    // its level, or 0 if there is none
}

// seeksParts reports whether a key at the current level may matter to Media or HasMedia.
func (o *Object) seeksParts() bool { return (o.Media != nil || !o.Triton) && o.depth <= maxPartDepth+1 }

// notePartKey classifies the key that has just been captured.
func (o *Object) notePartKey() {
	f := &o.parts
	name := o.raw
	if bytes.IndexByte(name, '\\') >= 0 {
		text, _ := o.unescape()
		name = []byte(text)
	}
	isInPart := f.lists>>(o.depth-1)&1 == 1
	f.isMedia = !o.truncated && namesMedia(name, isInPart, o.depth)
	switch {
	case o.truncated, f.depth > 0:
	case string(name) == "content", string(name) == "output", string(name) == "content_parts":
		f.key = partsKey
	case o.Media == nil:
	case string(name) == "image_url" && isInPart:
		f.key = imageKey
	case string(name) == MediaID && isInPart:
		f.key = idKey
	case string(name) == MediaHash && f.images>>o.depth&1 == 1:
		f.key = hashKey
	}
}

// messageDepth is the nesting level of the members of a chat's message.
const messageDepth = 3

// namesMedia reports whether a key holds media. Ollama and SGLang have such keys in a message or at the top level.
func namesMedia(key []byte, isInPart bool, depth int) bool {
	switch string(key) {
	case "images", "image_data", "audio_data", "video_data":
		return depth <= messageDepth
	case "image_url", "image", "image_embeds", "input_audio", "audio_url", "video_url", "source", "file", "file_id", "file_data", "file_url":
		return isInPart
	default:
		return false
	}
}

// followParts sees a byte between values, or the first one of a value.
func (o *Object) followParts(c byte) error {
	f := &o.parts
	switch {
	case o.state == stateAfter && o.depth == f.depth:
		f.depth = 0
		f.found.End = o.offset
		return o.Media(f.found)
	case o.state != stateValue && o.state != stateFirstItem:
		return nil
	case f.key == idKey:
		f.found, f.depth = Member{Name: MediaID, Value: o.offset, First: c}, o.depth
	case f.key == hashKey:
		f.found, f.depth = Member{Name: MediaHash, Value: o.offset, First: c}, o.depth
	}
	if f.isMedia && c != '[' {
		o.HasMedia, f.isMedia = o.HasMedia || c == '"' || c == '{', false
	}
	inner := uint16(1) << (o.depth + 1)
	f.lists &^= inner
	f.images &^= inner
	if f.key == partsKey && c == '[' && o.depth+2 <= maxPartDepth {
		f.lists |= inner
	} else if f.key == imageKey {
		f.images |= inner
	}
	f.key = otherKey
	return nil
}
