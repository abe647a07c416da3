package wire

import "fmt"

// EncodeCertRequest encodes a certificate request.
func EncodeCertRequest(r *CertRequest) ([]byte, error) {
	return encode("certificate request", r, unlimited)
}

// DecodeCertRequest reads a request for a certificate.
func DecodeCertRequest(b []byte) (*CertRequest, error) {
	r, err := decode("certificate request", b, &CertRequest{}, maxMessage)
	if err != nil {
		return nil, err
	}
	if len(r.GetKeyId()) != keyIDSize {
		return nil, fmt.Errorf("decode certificate request: key id of %d bytes, want %d", len(r.GetKeyId()), keyIDSize)
	}
	if err := checkOrigin(r.GetFrom()); err != nil {
		return nil, fmt.Errorf("decode certificate request: sender name: %w", err)
	}
	return r, nil
}

// EncodeCertResponse encodes a certificate response.
func EncodeCertResponse(r *CertResponse) ([]byte, error) {
	return encode("certificate response", r, unlimited)
}

// DecodeCertResponse decodes a certificate response without parsing the certificate.
func DecodeCertResponse(b []byte) (*CertResponse, error) {
	r, err := decode("certificate response", b, &CertResponse{}, MaxCert+16)
	if err != nil {
		return nil, err
	}
	if len(r.GetCert()) == 0 || len(r.GetCert()) > MaxCert {
		return nil, fmt.Errorf("decode certificate response: certificate of %d bytes, want 1 to %d", len(r.GetCert()), MaxCert)
	}
	return r, nil
}
