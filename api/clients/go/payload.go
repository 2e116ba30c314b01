// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"strings"
	"unicode/utf8"
)

// An Encoding says how a payload was sent.
type Encoding string

// The encodings of [Text], [JSON] and [Bytes].
const (
	EncodingText  Encoding = "utf8"
	EncodingJSON  Encoding = "json"
	EncodingBytes Encoding = "base64"
)

// A Payload is the content of a message: by default at most 1 MiB. It comes back as it was sent, and can be sent again
// unchanged. The zero value is no payload, and is refused.
type Payload struct {
	encoding Encoding
	data     string
	err      error // of the constructor; the call that sends the payload returns it
}

// Text returns a payload of text. A send refuses it unless it is valid UTF-8.
func Text(text string) Payload {
	if !utf8.ValidString(text) {
		detail := "a text must be UTF-8, without half of a character, such as an emoji that was cut in two"
		return Payload{err: &Error{kind: ErrInvalid, Code: "bad_json", Detail: detail}}
	}
	return Payload{encoding: EncodingText, data: text}
}

// Bytes returns a payload with a copy of any bytes.
func Bytes(data []byte) Payload {
	return Payload{encoding: EncodingBytes, data: string(data)}
}

// JSON returns a payload with the value as encoding/json/v2 writes it. If that fails, a send refuses the payload. For
// a text that is JSON already, pass a [jsontext.Value]: it loses only the white space between its tokens.
func JSON(value any) Payload {
	data, err := toJSON(value)
	return Payload{encoding: EncodingJSON, data: string(data), err: err}
}

// Encoding says which function has made the payload.
func (p Payload) Encoding() Encoding { return p.encoding }

// String returns the text, the JSON or the bytes.
func (p Payload) String() string { return p.data }

// Bytes returns a copy of the text, the JSON or the bytes.
func (p Payload) Bytes() []byte { return []byte(p.data) }

// Decode reads the payload as JSON into the value that target points to, with encoding/json/v2. A member that
// no field matches exactly fills one whose name differs only in case, dashes and underscores.
func (p Payload) Decode(target any) error {
	return json.Unmarshal(p.Bytes(), target, json.MatchCaseInsensitiveNames(true), plainDecoding)
}

// MarshalJSON writes the member "payload" of the HTTP API: a string, the JSON value, or a string in base64.
func (p Payload) MarshalJSON() ([]byte, error) {
	if p == (Payload{}) {
		return []byte("null"), nil
	}
	wire, err := p.wire()
	return []byte(wire.Payload), err
}

// UnmarshalJSON fails, because the JSON of a payload lacks its encoding. To pass one through a task queue or a cache,
// put it into a [Message], whose JSON keeps it.
func (p *Payload) UnmarshalJSON(data []byte) error {
	if string(data) == "null" {
		return nil
	}
	return invalid("a Payload can be read from JSON only as a part of a Message")
}

// rawJSON is the text of a JSON value. Unlike a jsontext.Value, it can become a Payload without a copy.
type rawJSON string

func (r rawJSON) MarshalJSONTo(out *jsontext.Encoder) error {
	return out.WriteValue(append(out.AvailableBuffer(), r...))
}

func (r *rawJSON) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	value, err := in.ReadValue()
	*r = rawJSON(value)
	return err
}

// wirePayload has the members of a request or a reply that carry a payload.
type wirePayload struct {
	Payload  rawJSON  `json:"payload"`
	Encoding Encoding `json:"payload_encoding"`
}

func (p Payload) wire() (wirePayload, error) {
	if p.err != nil {
		return wirePayload{}, p.err
	}
	switch p.encoding {
	case EncodingText:
		quoted, err := jsontext.AppendQuote(make([]byte, 0, len(p.data)+2), p.data)
		return wirePayload{rawJSON(quoted), p.encoding}, err
	case EncodingBytes:
		return wirePayload{rawJSON(`"` + base64.StdEncoding.EncodeToString(p.Bytes()) + `"`), p.encoding}, nil
	case EncodingJSON:
		return wirePayload{rawJSON(p.data), p.encoding}, nil
	}
	return wirePayload{}, invalid("a message must have a payload from Text, Bytes or JSON")
}

func (w wirePayload) payload() (Payload, error) {
	text := string(w.Payload)
	if w.Encoding == EncodingJSON && text != "" {
		return Payload{encoding: w.Encoding, data: text}, nil
	}
	if (w.Encoding != EncodingText && w.Encoding != EncodingBytes) || !strings.HasPrefix(text, `"`) {
		return Payload{}, fmt.Errorf("lethe: the payload does not have the encoding %q", w.Encoding)
	}

	if strings.Contains(text, `\`) {
		unquoted, err := jsontext.AppendUnquote(make([]byte, 0, len(text)), text)
		if err != nil {
			return Payload{}, err
		}
		text = string(unquoted)
	} else {
		text = text[1 : len(text)-1]
	}
	if w.Encoding == EncodingText {
		return Payload{encoding: w.Encoding, data: text}, nil
	}
	data, err := base64.StdEncoding.DecodeString(text)
	return Bytes(data), err
}
