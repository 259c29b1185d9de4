dunlin_library(security
  SOURCES
    board.cc bundle.cc certificate.cc hpke.cc keys.cc openssl_keys.cc passphrase.cc private_file.cc
    server_list.cc token.cc
  DEPS dunlin::log
  PRIVATE_DEPS dunlin_mbedcrypto OpenSSL::Crypto)
