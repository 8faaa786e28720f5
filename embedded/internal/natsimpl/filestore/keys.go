package filestore

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/crypto/chacha20"
	"golang.org/x/crypto/chacha20poly1305"

	"github.com/catga/catga-go/embedded/internal/durable"
)

var (
	errEmptyKey   = errors.New("its key file is empty")
	errWrongKey   = errors.New("its key file cannot be decrypted")
	errCiphertext = errors.New("it cannot be decrypted")
)

// dataKey is the key of one block, stream or consumer. The zero value means no encryption.
type dataKey struct {
	seed, nonce []byte
	master      string // the key of the store that encrypts its file
}

// openKey decrypts a key file with any of the store's keys. purpose names what the key in it encrypts.
func (d blockDir) openKey(file, purpose string) (dataKey, error) {
	sealed, err := d.readFile(file)
	if err != nil {
		return dataKey{}, err
	}
	if len(sealed) == 0 {
		return dataKey{}, errEmptyKey
	}
	for _, master := range d.keys {
		if seed, err := decrypt(d.deriveKey(master, purpose), sealed); err == nil {
			return dataKey{seed, sealed[:chacha20poly1305.NonceSizeX], master}, nil
		}
	}
	return dataKey{}, errWrongKey
}

// deriveKey returns the key that encrypts a key file.
func (d blockDir) deriveKey(master, purpose string) []byte {
	derive := hmac.New(sha256.New, []byte(master))
	derive.Write([]byte(d.scope + purpose))
	return derive.Sum(nil)
}

// openMainKey returns the key of the configuration and the index.
func (d blockDir) openMainKey() (dataKey, error) {
	return d.openKey(d.dir+"/"+server.JetStreamMetaFileKey, d.name())
}

func (d blockDir) blockPurpose(index int) string { return fmt.Sprintf("%s:%d", d.name(), index) }

func (d blockDir) openBlockKey(index int) (dataKey, error) {
	return d.openKey(d.keyFile(index), d.blockPurpose(index))
}

// createBlockKey writes the key file of a new block, unless the directory has no usable main key. nats-server would encrypt
// a plain block itself, but a crash between its writes of the key and the block would destroy the latter.
func (d blockDir) createBlockKey(index int) (dataKey, error) {
	main, _ := d.openMainKey() // Check reports the error.
	if main.seed == nil {
		return dataKey{}, nil
	}

	key := dataKey{make([]byte, chacha20poly1305.KeySize), make([]byte, chacha20poly1305.NonceSizeX), main.master}
	_, _ = rand.Read(key.seed) // It never returns an error.
	_, _ = rand.Read(key.nonce)

	aead, _ := chacha20poly1305.NewX(d.deriveKey(key.master, d.blockPurpose(index))) // The key has the right size.
	sealed := aead.Seal(slices.Clone(key.nonce), key.nonce, key.seed, nil)
	return key, durable.WriteFile(d.resolve(d.keyFile(index)), sealed)
}

// awaitsEncryption reports whether the directory is still plain, or encrypted with a former key, while the store has a key.
func (d blockDir) awaitsEncryption() bool {
	if len(d.keys) == 0 || d.keys[0] == "" {
		return false
	}

	key, _ := d.openMainKey() // Check reports the error.
	return key.master != d.keys[0]
}

// hasOtherKey reports whether the directory is encrypted and none of its keys opens. That is a mistake in the
// configuration, and no damage.
func (d blockDir) hasOtherKey() bool {
	if _, err := d.openMainKey(); !errors.Is(err, errWrongKey) {
		return false
	}
	return !slices.ContainsFunc(d.listBlocks(), func(index int) bool {
		_, err := d.openBlockKey(index)
		return err == nil
	})
}

// readDecrypted reads a small file in the directory of a stream, a Raft log or a consumer.
func (d blockDir) readDecrypted(dir, name, purpose string) ([]byte, error) {
	keyFile := dir + "/" + server.JetStreamMetaFileKey
	if strings.HasSuffix(name, stagedSuffix) && d.exists(keyFile+stagedSuffix) {
		keyFile += stagedSuffix
	}
	key, err := d.openKey(keyFile, purpose)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	content, err := d.readFile(dir + "/" + name)
	if err != nil || len(content) == 0 || key.seed == nil {
		return content, err
	}
	return decrypt(key.seed, content)
}

// decrypt opens a ciphertext that begins with its nonce.
func decrypt(key, sealed []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(key)
	if err != nil || len(sealed) < aead.NonceSize() {
		return nil, errCiphertext
	}
	plain, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], nil)
	if err != nil {
		return nil, errCiphertext
	}
	return plain, nil
}

// applyKeystream encrypts or decrypts a block with XChaCha20, and reuses the capacity of buffer. After the first 64
// bytes, the AEAD has the same keystream, and on amd64 only the AEAD is vectorized.
func (k dataKey) applyKeystream(buffer, src []byte) []byte {
	head := min(len(src), 64)
	buffer = slices.Grow(buffer[:0], len(src)+chacha20poly1305.Overhead)[:head]
	stream, _ := chacha20.NewUnauthenticatedCipher(k.seed, k.nonce) // The key was authenticated, so its size is right.
	stream.XORKeyStream(buffer, src[:head])
	aead, _ := chacha20poly1305.NewX(k.seed)
	return aead.Seal(buffer, k.nonce, src[head:], nil)[:len(src)]
}
