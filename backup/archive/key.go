package archive

import (
	"crypto/sha256"
	"encoding/hex"

	"filippo.io/age"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// stanzaType names the recipient in the header of the file. The state has the recovery key's public half for HPKE, so
// that seals the file key; age's own X25519 recipient would use one key in two protocols.
const stanzaType = "paceline-recovery"

// fingerprint tells a wrong key from a damaged file. It does not reveal the public half, with which files could be forged.
func fingerprint(public []byte) string {
	sum := sha256.Sum256(append([]byte(stanzaType), public...))
	return hex.EncodeToString(sum[:6])
}

// recipient is the public half of a recovery key.
type recipient []byte

// Wrap implements [age.Recipient].
func (r recipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	sealed, err := peer.SealTo(r, stanzaType, fileKey)
	if err != nil {
		return nil, err
	}
	return []*age.Stanza{{Type: stanzaType, Args: []string{fingerprint(r)}, Body: sealed}}, nil
}

// identity is a recovery key.
type identity struct{ key peer.Secret }

// Unwrap implements [age.Identity].
func (i identity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if len(stanzas) != 1 || stanzas[0].Type != stanzaType || len(stanzas[0].Args) != 1 {
		return nil, errNotABackup()
	}

	fileKey, err := i.key.OpenSealed(stanzaType, stanzas[0].Body)
	switch {
	case err == nil:
		return fileKey, nil
	case stanzas[0].Args[0] == fingerprint(i.key.SealKey()):
		return nil, errDamaged("its header does not decrypt")
	}
	return nil, fsm.Errorf(fsm.Invalid, "backup", "", "was encrypted to another recovery key").WithHint("use the key that the cluster had when the backup was saved")
}

func errNotABackup() error {
	return fsm.Errorf(fsm.Invalid, "file", "", "is not a paceline backup, or its beginning is damaged").
		WithHint("a snapshot is restored by `paceline cluster snapshot restore`, and an export by `paceline kv import`")
}
