package sock

import (
	"bytes"
	"crypto/tls"
	"net"
	"reflect"
)

// trimTLS frees the input buffer of the TLS connection in c, if there is one and all of its bytes have been read.
// Nothing may read from c meanwhile.
//
// That buffer grows to 18 kB or more for a large request, and crypto/tls has no way to release it. An empty buffer
// behaves like a new one, so replacing it changes nothing else. If a release of Go has other fields, the buffer stays.
func trimTLS(c net.Conn) {
	secure, ok := Find[*tls.Conn](c)
	if !ok {
		return
	}
	records, plain := fieldOf[bytes.Buffer](secure, recordsField), fieldOf[bytes.Reader](secure, plainField)
	if records != nil && plain != nil && records.Len() == 0 && plain.Len() == 0 {
		*records, *plain = bytes.Buffer{}, bytes.Reader{} // plain refers to the memory of records
	}
}

// The fields of [tls.Conn] that hold received records and decrypted bytes. A missing one has no type.
var (
	recordsField, _ = reflect.TypeFor[tls.Conn]().FieldByName("rawInput")
	plainField, _   = reflect.TypeFor[tls.Conn]().FieldByName("input")
)

// fieldOf returns the address of a field, or nil if its type is not T.
func fieldOf[T any](c *tls.Conn, field reflect.StructField) *T {
	if field.Type != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(reflect.ValueOf(c).Elem().FieldByIndex(field.Index).Addr().UnsafePointer())
}
