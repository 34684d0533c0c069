package archive

import (
	"bytes"
)

// Header is how every backup begins: the version line of age, and the type of the only recipient.
const Header = "age-encryption.org/v1\n-> " + stanzaType + " "

// HasHeader reports whether a file that begins with head is a backup. It needs no key, and does not say that the file is whole.
func HasHeader(head []byte) bool { return bytes.HasPrefix(head, []byte(Header)) }
