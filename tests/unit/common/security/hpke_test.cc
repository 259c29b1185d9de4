#include "common/security/hpke.h"

#include <gtest/gtest.h>

#include "tests/support/rfc9180_key.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::security {
namespace {

TEST(Hpke, OpensTheVectorOfRfc9180) {  // appendix A.3.1
  const Bytes sealed =
      from_hex(
          "04a92719c6195d5085104f469a8b9814d5838ff72b60501e2c4466e5e67b325ac98536d7b61a1af4b78e5b7f"
          "951c0900be863c403ce65c9bfcb9382657222d18c4"
          "5ad590bb8baa577f8619db35a36311226a896e7342a6d836d8b7bcd2f20b6c7f9076ac232e3ab2523f395134"
          "34")
          .value();
  const auto key = test::rfc9180_key();
  const SealContext context{"Ode on a Grecian Urn", as_bytes(std::string_view("Count-0"))};
  EXPECT_EQ(as_text(unseal(*key, context, sealed).value()), "Beauty is truth, truth beauty");
  test::for_each_flip(sealed, [&](ByteView flipped, std::size_t bit) {
    if (bit % 7 != 0) return;
    EXPECT_FALSE(unseal(*key, context, flipped).ok()) << bit;
  });
}

TEST(Hpke, OnlyTheRecipientOpensAMessageInItsContext) {
  const auto key = NodeKey::generate().value(), other = NodeKey::generate().value();
  const Bytes aad{1};
  for (const Bytes& plain : {Bytes(), Bytes(1000, 7)}) {
    const Bytes sealed = seal(key->public_key(), {"a", aad}, plain).value();
    EXPECT_EQ(unseal(*key, {"a", aad}, sealed).value(), plain);
    EXPECT_NE(seal(key->public_key(), {"a", aad}, plain).value(), sealed);
    EXPECT_FALSE(unseal(*other, {"a", aad}, sealed).ok());
    EXPECT_FALSE(unseal(*key, {"b", aad}, sealed).ok());
    EXPECT_FALSE(unseal(*key, {"a"}, sealed).ok());
    EXPECT_FALSE(unseal(*key, {"a", aad}, ByteView(sealed).first(80)).ok());
  }
  EXPECT_FALSE(seal(Bytes(91), {"a"}, aad).ok());
}

}  // namespace
}  // namespace dunlin::security
