package embedded

import (
	"crypto/hmac"
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/crypto/chacha20poly1305"
)

// keyFile holds the data key of a stream, a consumer, a Raft log or a block of messages. nats-server uses envelope
// encryption: it seals each data key with a key that is derived from Config.EncryptionKey and a label.
type keyFile struct{ path, label string }

// metaKeyFile returns the file with the data key for the metadata in a directory.
func metaKeyFile(dir, label string) keyFile {
	return keyFile{filepath.Join(dir, server.JetStreamMetaFileKey), label}
}

func (f keyFile) deriveKey(encryptionKey string) []byte {
	mac := hmac.New(sha256.New, []byte(encryptionKey))
	mac.Write([]byte(f.label))
	return mac.Sum(nil)
}

// rotate seals the data key with a new key, if it is sealed with the old one.
func (f keyFile) rotate(oldKey, newKey string) error {
	sealed, _ := os.ReadFile(f.path) // nats-server reports any error.
	dataKey := unseal(f.deriveKey(oldKey), sealed)
	if dataKey == nil {
		return nil
	}
	// The nonce must stay, because a block is encrypted with it too. It never seals anything but this data key.
	nonce := sealed[:chacha20poly1305.NonceSizeX]
	cipher, _ := chacha20poly1305.NewX(f.deriveKey(newKey)) // The key has the right size.
	return writeSynced(f.path, cipher.Seal(slices.Clone(nonce), nonce, dataKey, nil))
}

// rotateKeys rotates the keys of consumers and Raft logs. nats-server does that only for streams, so it would lose its
// consumers, and in a cluster fail to start.
func (s settings) rotateKeys() error {
	if s.OldEncryptionKey == "" {
		return nil
	}
	for _, f := range slices.Concat(listConsumerKeys(s.Dir), listRaftKeys(s.Dir)) {
		if err := f.rotate(s.OldEncryptionKey, s.EncryptionKey); err != nil {
			return unusableDirError(s.Dir, err)
		}
	}
	return nil
}

func listConsumerKeys(dir string) (files []keyFile) {
	for _, stream := range listStreamDirs(dir) {
		for _, consumer := range listConsumerDirs(stream) {
			files = append(files, metaKeyFile(consumer, streamLabel(stream)+"."+filepath.Base(consumer)))
		}
	}
	return files
}

func listRaftKeys(dir string) (files []keyFile) {
	for _, group := range globIn(filepath.Dir(metaDir(dir)), "*") {
		label := strings.Repeat(filepath.Base(group), 2) // The group's name stands for both the account and the stream.
		files = append(files, metaKeyFile(group, label))
		for _, block := range globIn(group, "msgs/*.key") {
			files = append(files, keyFile{block, label + ":" + strings.TrimSuffix(filepath.Base(block), ".key")})
		}
	}
	return files
}

func streamLabel(stream string) string { return server.DEFAULT_GLOBAL_ACCOUNT + filepath.Base(stream) }

// decryptStreamConfig returns the plaintext of the configuration in a stream's directory, or nil.
func decryptStreamConfig(stream string, sealed []byte, encryptionKey string) []byte {
	f := metaKeyFile(stream, streamLabel(stream))
	sealedKey, _ := os.ReadFile(f.path) // nats-server reports any error.
	return unseal(unseal(f.deriveKey(encryptionKey), sealedKey), sealed)
}

// unseal decrypts a nonce followed by an XChaCha20-Poly1305 ciphertext. It returns nil if that fails.
func unseal(key, sealed []byte) []byte {
	const nonceSize = chacha20poly1305.NonceSizeX
	cipher, err := chacha20poly1305.NewX(key)
	if err != nil || len(sealed) < nonceSize {
		return nil
	}
	plain, _ := cipher.Open(nil, sealed[:nonceSize], sealed[nonceSize:], nil)
	return plain
}
