package wire

import "fmt"

// EncodeCertRequest encodes a certificate request.
func EncodeCertRequest(r *CertRequest) ([]byte, error) {
	return encode("certificate request", r, unlimited)
}

// DecodeCertRequest reads a request for a certificate.
func DecodeCertRequest(b []byte) (*CertRequest, error) {
	return decode("certificate request", b, &CertRequest{}, maxMessage, func(r *CertRequest) error {
		if len(r.GetKeyId()) != keyIDSize {
			return fmt.Errorf("key id of %d bytes, want %d", len(r.GetKeyId()), keyIDSize)
		}
		if err := checkOrigin(r.GetFrom()); err != nil {
			return fmt.Errorf("sender name: %w", err)
		}
		return nil
	})
}

// EncodeCertResponse encodes a certificate response.
func EncodeCertResponse(r *CertResponse) ([]byte, error) {
	return encode("certificate response", r, unlimited)
}

// DecodeCertResponse decodes a certificate response without parsing the certificate.
func DecodeCertResponse(b []byte) (*CertResponse, error) {
	return decode("certificate response", b, &CertResponse{}, MaxCert+16, func(r *CertResponse) error {
		if len(r.GetCert()) == 0 || len(r.GetCert()) > MaxCert {
			return fmt.Errorf("certificate of %d bytes, want 1 to %d", len(r.GetCert()), MaxCert)
		}
		return nil
	})
}
