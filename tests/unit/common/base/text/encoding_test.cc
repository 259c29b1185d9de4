#include "common/base/text/encoding.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

using namespace std::string_view_literals;

struct EncodedText {
  std::string encoding;
  std::string_view bytes, text;
};

TEST(Encoding, APieceMayEndAnywhere) {
  for (const auto& [encoding, bytes, text] :
       std::initializer_list<EncodedText>{{"", "", ""},
                                          {"", "5 €\n😀", "5 €\n😀"},
                                          {"", "\xef\xbb\xbf€", "€"},
                                          {"", "\0"sv, "\0"sv},
                                          {"", "\xff\xfe", ""},
                                          {"", "\xff\xfe\xac\x20\n\0\x3d\xd8\0\xde"sv, "€\n😀"},
                                          {"", "\xfe\xff\x20\xac\0\n"sv, "€\n"},
                                          {"", "\xff\xfe\0\0\xac\x20\0\0"sv, "€"},
                                          {"utf-16be", "\x20\xac\0\n"sv, "€\n"},
                                          {"utf-16", "\xfe\xff\x20\xac", "€"},
                                          {"windows-1252", "\x80 \x96 T\xfcr", "€ – Tür"},
                                          {"windows-1252", "\xef\xbb\xbf€", "€"},
                                          {"windows-1252", "\xff", "ÿ"},
                                          {"windows-1258", "ca", "ca"},
                                          {"shift_jis", "\x89\xb7\x93\x78", "温度"}}) {
    EXPECT_EQ(decode_text(bytes, encoding).value_or("refused"), text);
    TextDecoder decoder(encoding);
    std::string decoded;
    for (const char& byte : bytes) EXPECT_TRUE(decoder.decode({&byte, 1}, decoded).ok()) << text;
    EXPECT_TRUE(decoder.finish(decoded).ok()) << text;
    EXPECT_EQ(decoded, text);
  }
}

TEST(Encoding, ALongTextIsWhole) {
  EXPECT_EQ(decode_text(std::string(50'000, '\x80'), "cp1252").value_or("").size(), 150'000U);
}

TEST(Encoding, OtherBytesAreAnErrorWithTheirLine) {
  for (const auto& [encoding, bytes, message] :
       std::initializer_list<EncodedText>{{"", "a\n€\nT\xfcr\n", "line 3 is not UTF-8"},
                                          {"", "a\n\xe2\x82", "line 2 is not UTF-8"},
                                          {"", "\xf4\x90\x80\x80", "line 1 is not UTF-8"},
                                          {"", "\xff\xfe\n\0a"sv, "line 2 is not UTF-16LE"},
                                          {"windows-1252", "\x81", "line 1 is not windows-1252"},
                                          {"klingon", "a", "line 1 is not klingon"}}) {
    const Result<std::string> text = decode_text(bytes, encoding);
    ASSERT_FALSE(text.ok()) << message;
    EXPECT_EQ(text.error().reason, kEncodingReason);
    EXPECT_EQ(text.error().context, message);
  }
  EXPECT_FALSE(check_encoding("klingon").ok());
  EXPECT_TRUE(check_encoding("Windows-1252").ok());
}

TEST(Encoding, TheTextGoesOnAfterAWrongCodeUnit) {
  std::string text;
  EXPECT_FALSE(TextDecoder().decode("\xff\xfe\0\xd8x\0\n\0y\0"sv, text).ok());
  EXPECT_EQ(text, "\xffx\ny");
}

TEST(Encoding, OnlyWideEncodingsChangeBeforeLinesAreCut) {
  TextDecoder narrow("windows-1252");
  EXPECT_EQ(narrow.splittable("5 \x80\n"), "5 \x80\n");
  EXPECT_EQ(narrow.decode_line("5 \x80").value_or(""), "5 €");
  TextDecoder wide("windows-1252");
  EXPECT_EQ(wide.splittable("\xff"), "");
  EXPECT_EQ(wide.splittable("\xfe\xac\x20\n"), "\ufeff€");
  EXPECT_EQ(wide.splittable("\0"sv), "\n");
  EXPECT_EQ(wide.decode_line("\ufeff€").value_or(""), "€");
}

TEST(Encoding, NoiseInTheMiddleIsNoByteOrderMark) {
  TextDecoder decoder;
  decoder.begin_in_the_middle();
  EXPECT_EQ(decoder.splittable("\xff\xfe\n21\n"), "\xff\xfe\n21\n");
  EXPECT_FALSE(decoder.decode_line("\xff\xfe").ok());
  EXPECT_TRUE(decoder.decode_line("21").ok());
}

}  // namespace
}  // namespace dunlin
