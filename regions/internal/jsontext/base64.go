package jsontext

// IsBase64 reports whether c can be part of base64 data in a string, apart from its padding. Some JSON encoders
// escape a slash, so a backslash can.
func IsBase64(c byte) bool {
	return c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '/' && c <= '9' || c == '+' || c == '\\'
}

// Base64Run returns the length of the longest prefix of p for whose bytes [IsBase64] is true.
func Base64Run(p []byte) int {
	n := 0
	if hasVectors {
		n = skipBase64(p)
	}
	for n < len(p) && IsBase64(p[n]) {
		n++
	}
	return n
}
