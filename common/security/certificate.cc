#include "common/security/certificate.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/provider.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <chrono>

#include "common/base/check.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/security/openssl_keys.h"
#include "common/security/public_key.h"
#include "common/security/reserved_names.h"

namespace dunlin::security {

namespace {

constexpr std::size_t kDerBytesMax = 4096;
constexpr int kNamesBytesMax = 1050;  // a certificate must fit into a Hello

using OwnedCertificate = Owned<X509, X509_free>;
using OwnedRequest = Owned<X509_REQ, X509_REQ_free>;
using AlternativeNames = Owned<GENERAL_NAMES, GENERAL_NAMES_free>;

ByteView bytes_of(const ASN1_STRING* string) {
  return {ASN1_STRING_get0_data(string), static_cast<std::size_t>(ASN1_STRING_length(string))};
}

// Returns an object's DER, or nothing after an error.
template <typename T>
Bytes der_of(int (*encode)(const T*, unsigned char**), const T* object) {
  Bytes der(static_cast<std::size_t>(std::max(encode(object, nullptr), 0)));
  unsigned char* at = der.data();
  if (!der.empty()) encode(object, &at);
  return der;
}

// ---- names ----

bool is_plain(unsigned char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
         c == '.' || c == '_' || c == '~';
}

std::string escaped(std::string_view text) {
  constexpr char kHex[] = "0123456789ABCDEF";
  std::string out;
  for (const std::uint8_t byte : as_bytes(text)) {
    if (is_plain(byte))
      out += static_cast<char>(byte);
    else
      out += {'%', kHex[byte >> 4], kHex[byte & 15]};
  }
  return out;
}

// Unescapes a string. Returns nullopt unless escaped() writes exactly this text.
std::optional<std::string> unescaped(std::string_view text) {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '%') {
      out += text[i];
      continue;
    }
    const auto byte = number_from<std::uint8_t>(text.substr(i + 1, 2), 16);
    if (!byte) return {};
    out += static_cast<char>(*byte);
    i += 2;
  }
  return escaped(out) == text ? std::optional(out) : std::nullopt;
}

constexpr std::string_view kScheme = "dunlin://";
constexpr std::string_view kManages = "dunlin:manage";
constexpr std::string_view kClassUri = "dunlin:class/";

std::string uri_of(const Member& member) {
  std::string uri(kScheme);
  uri += escaped(member.fleet) + "/" + escaped(member.cell) + "/" + escaped(member.role) + "/";
  return uri + escaped(member.name);
}

std::optional<Member> member_of(std::string_view uri) {
  if (!uri.starts_with(kScheme)) return {};
  uri.remove_prefix(kScheme.size());
  std::array<std::string, 4> parts;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    const std::size_t end = uri.find('/');
    if ((end == std::string_view::npos) != (i + 1 == parts.size())) return {};
    const auto part = unescaped(uri.substr(0, end));
    if (!part) return {};
    parts[i] = *part;
    if (end != std::string_view::npos) uri.remove_prefix(end + 1);
  }
  return Member{parts[0], parts[1], parts[2], parts[3]};
}

std::string text_of_address(ByteView bytes) {
  std::string out;
  for (const std::uint8_t byte : bytes) out += (out.empty() ? "" : ".") + std::to_string(byte);
  return out;
}

Result<AlternativeNames> subject_names(const Member& member,
                                       const std::vector<std::string>& hosts) {
  AlternativeNames names(GENERAL_NAMES_new());
  bool complete = names != nullptr;
  const auto add = [&](int kind, const std::string& text) {
    GENERAL_NAME* const name = a2i_GENERAL_NAME(nullptr, nullptr, nullptr, kind, text.c_str(), 0);
    complete = complete && name != nullptr && sk_GENERAL_NAME_push(names.get(), name) > 0;
    if (!complete) GENERAL_NAME_free(name);
  };
  add(GEN_URI, uri_of(member));
  if (member.manages) add(GEN_URI, std::string(kManages));
  if (!member.device_class.empty())
    add(GEN_URI, std::string(kClassUri) + escaped(member.device_class));
  for (const std::string& host : hosts) {
    // A gateway chooses its hosts when it joins, and a wildcard would match, too.
    if (lower(host).find(kReservedDomain) != std::string::npos)
      return {Errc::invalid_argument, "host names in dunlin.invalid are reserved"};
    in_addr address{};
    add(::inet_pton(AF_INET, host.c_str(), &address) == 1 ? GEN_IPADD : GEN_DNS, host);
  }
  if (member.role == "broker") add(GEN_DNS, kBrokerServerName);
  if (member.role == "gateway" && !hosts.empty()) add(GEN_DNS, kGatewayServerName);
  if (!complete || i2d_GENERAL_NAMES(names.get(), nullptr) > kNamesBytesMax)
    return failed(Errc::too_large, "the names do not fit into a certificate");
  return names;
}

bool set_common_name(X509_NAME* name, const std::string& text) {
  return X509_NAME_add_entry_by_NID(name, NID_commonName, V_ASN1_UTF8STRING, as_bytes(text).data(),
                                    static_cast<int>(text.size()), -1, 0) == 1;
}

std::string common_name_of(const X509_NAME* name) {
  const int index = X509_NAME_get_index_by_NID(name, NID_commonName, -1);
  if (index < 0) return {};
  return std::string(as_text(bytes_of(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, index)))));
}

// ---- times ----

// Both functions avoid time_t, which ends in 2038 on 32-bit systems.

bool set_time(ASN1_TIME* field, UtcMicros time) {
  std::string text = utc_second_text(time);
  std::erase_if(text, [](char c) { return c < '0' || c > '9'; });
  return ASN1_TIME_set_string_X509(field, (text + "Z").c_str()) == 1;
}

Result<UtcMicros> utc_of(const ASN1_TIME* field) {
  using namespace std::chrono;
  std::tm time{};
  if (ASN1_TIME_to_tm(field, &time) != 1)
    return failed(Errc::malformed, "the certificate has an invalid date");
  const sys_seconds at = sys_days(year(time.tm_year + 1900) / (time.tm_mon + 1) / time.tm_mday) +
                         hours(time.tm_hour) + minutes(time.tm_min) + seconds(time.tm_sec);
  return UtcMicros{at.time_since_epoch().count()} * 1'000'000;
}

// ---- PEM ----

std::string pem_of(const char* kind, ByteView der) {
  const Owned<BIO, BIO_free> out(BIO_new(BIO_s_mem()));
  DUNLIN_CHECK(out && PEM_write_bio(out.get(), kind, "", der.data(), std::ssize(der)) > 0);
  std::string text(BIO_ctrl_pending(out.get()), ' ');
  BIO_read(out.get(), text.data(), static_cast<int>(text.size()));
  return text;
}

// Returns the content of the only PEM block of that kind in the text.
Result<Bytes> from_pem(const std::string& kind, std::string_view pem) {
  const std::string begin = "-----BEGIN " + kind + "-----";
  const std::string complaint = "expected exactly one " + kind + " in PEM form";
  const std::size_t first = pem.find(begin);
  if (first == pem.npos || first != pem.rfind(begin) || pem.size() > 3 * kDerBytesMax)
    return {Errc::malformed, complaint};
  pem.remove_prefix(first);
  const Owned<BIO, BIO_free> in(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())));
  const auto no_passphrase = [](char*, int, int, void*) { return -1; };
  unsigned char* data = nullptr;
  long size = 0;
  if (!in || PEM_bytes_read_bio(&data, &size, nullptr, kind.c_str(), in.get(), no_passphrase,
                                nullptr) != 1)
    return failed(Errc::malformed, complaint);
  Bytes der(data, data + size);
  OPENSSL_free(data);
  return der;
}

// ---- reading ----

// Returns a library context without algorithms, in which the parser leaves the public key encoded.
// OpenSSL 3.0 would spend most of its time on that key, and a gateway reads 10,000 certificates.
OSSL_LIB_CTX* parser_context() {
  static OSSL_LIB_CTX* const context = OSSL_LIB_CTX_new();
  static OSSL_PROVIDER* const provider = context ? OSSL_PROVIDER_load(context, "null") : nullptr;
  DUNLIN_CHECK(provider != nullptr);
  return context;
}

Result<OwnedCertificate> parse(ByteView der) {
  const unsigned char* at = der.data();
  OwnedCertificate parsed(reinterpret_cast<X509*>(ASN1_item_d2i_ex(
      nullptr, &at, std::ssize(der), ASN1_ITEM_rptr(X509), parser_context(), nullptr)));
  // The comparison refuses trailing bytes, and other encodings than DER.
  if (!parsed || !std::ranges::equal(der_of(i2d_X509, parsed.get()), der))
    return failed(Errc::malformed, "not an X.509 certificate");
  return parsed;
}

Result<Bytes> public_key_of(const X509_PUBKEY* key) {
  Bytes der = der_of(i2d_X509_PUBKEY, key);
  if (!is_public_key_form(der)) return failed(Errc::malformed, "not a P-256 public key");
  return der;
}

// Returns the signed part (TBSCertificate) of a certificate that parse() has accepted.
ByteView signed_part(ByteView der) {
  const unsigned char* at = der.data();
  long size = 0;
  int tag = 0, tag_class = 0;
  ASN1_get_object(&at, &size, &tag, &tag_class, std::ssize(der));
  const unsigned char* const begin = at;
  ASN1_get_object(&at, &size, &tag, &tag_class, size);
  return {begin, at + size};
}

// Returns whether the authority signed a certificate, with ECDSA and SHA-256. Ignores its validity
// period.
bool is_signed_by(const Certificate& certificate, const Certificate& authority,
                  Verifier* verifier = nullptr) {
  const Result<OwnedCertificate> parsed = parse(certificate.der());
  if (!parsed.ok()) return false;
  const ASN1_BIT_STRING* bits = nullptr;
  const X509_ALGOR* algorithm = nullptr;
  X509_get0_signature(&bits, &algorithm, parsed->get());
  const Result<Signature> signature = signature_from_der(bytes_of(bits));
  const bool has_unused_bits = (bits->flags & 7) != 0;
  if (!signature.ok() || has_unused_bits ||
      X509_get_signature_nid(parsed->get()) != NID_ecdsa_with_SHA256 ||
      X509_ALGOR_cmp(algorithm, X509_get0_tbs_sigalg(parsed->get())) != 0 ||
      common_name_of(X509_get_issuer_name(parsed->get())) != authority.common_name())
    return false;
  const std::unique_ptr<Verifier> own = make_openssl_verifier();
  if (verifier == nullptr) verifier = own.get();
  return verifier->verify(authority.public_key(), signed_part(certificate.der()), *signature).ok();
}

// ---- writing ----

struct Signing {
  const NodeKey& issuer_key;
  const Certificate* issuer;  // null for a self-signed certificate
  ByteView public_key;
  std::string common_name;
  Validity validity;
  std::vector<std::pair<int, const char*>> extensions;  // in the syntax of x509v3_config(5)
  GENERAL_NAMES* alternative_names = nullptr;
};

Result<Certificate> sign(Signing what) {
  DUNLIN_ASSIGN(const OpensslKey issuer_key, openssl_private_key(what.issuer_key));
  const OpensslKey key = openssl_public_key(what.public_key);
  if (!key) return failed(Errc::malformed, "not a P-256 public key");
  if (what.validity.from < 0 || what.validity.until <= what.validity.from ||
      what.validity.until >= kLatestUtc)
    return {Errc::invalid_argument, "the certificate would never be valid"};
  OwnedCertificate authority;
  what.extensions.emplace_back(NID_subject_key_identifier, "hash");
  if (what.issuer != nullptr) {
    DUNLIN_ASSIGN(authority, parse(what.issuer->der()));
    what.extensions.emplace_back(NID_authority_key_identifier, "keyid:always");
  }
  const OwnedCertificate owned(X509_new());
  X509* const made = owned.get();
  X509* const issuer = authority ? authority.get() : made;
  const Owned<BIGNUM, BN_free> serial(BN_new());
  const auto extend = [&](const std::pair<int, const char*>& each) {
    X509V3_CTX context{};
    X509V3_set_ctx(&context, issuer, made, nullptr, nullptr, 0);
    const Owned<X509_EXTENSION, X509_EXTENSION_free> extension(
        X509V3_EXT_nconf_nid(nullptr, &context, each.first, each.second));
    return extension && X509_add_ext(made, extension.get(), -1) == 1;
  };
  const bool done =
      made && serial && X509_set_version(made, X509_VERSION_3) == 1 &&
      BN_rand(serial.get(), 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
      BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(made)) &&
      set_common_name(X509_get_subject_name(made), what.common_name) &&
      X509_set_issuer_name(made, X509_get_subject_name(issuer)) == 1 &&
      set_time(X509_getm_notBefore(made), what.validity.from) &&
      set_time(X509_getm_notAfter(made), what.validity.until) &&
      X509_set_pubkey(made, key.get()) == 1 && std::ranges::all_of(what.extensions, extend) &&
      (what.alternative_names == nullptr ||
       X509_add1_ext_i2d(made, NID_subject_alt_name, what.alternative_names, 0, 0) == 1) &&
      X509_sign(made, issuer_key.get(), EVP_sha256()) > 0;
  if (!done) return failed(Errc::io, "OpenSSL cannot make a certificate");
  return Certificate::from_der(der_of(i2d_X509, made));
}

bool is_name(std::string_view text) {
  return !text.empty() && text.size() <= 64 &&
         std::all_of(text.begin(), text.end(), [](char c) { return c >= ' ' && c <= '~'; }) &&
         text.find_first_of(",=+<>#;\"\\") == std::string_view::npos;
}

}  // namespace

std::vector<std::string> cells_of(const std::string& cell) {
  std::vector<std::string> cells(1);
  for (const char c : cell) {
    if (c == ',') {
      cells.emplace_back();
    } else {
      cells.back() += c;
    }
  }
  return cells;
}

Result<Certificate> Certificate::from_pem(std::string_view pem) {
  DUNLIN_ASSIGN(const Bytes der, security::from_pem("CERTIFICATE", pem));
  return from_der(der);
}

Result<Certificate> Certificate::from_der(ByteView der) {
  if (der.size() > kDerBytesMax) return {Errc::too_large, "the certificate is too large"};
  DUNLIN_ASSIGN(const OwnedCertificate owned, parse(der));
  const X509* const parsed = owned.get();
  Certificate out;
  out.der_.assign(der.begin(), der.end());
  DUNLIN_ASSIGN(out.public_key_, public_key_of(X509_get_X509_PUBKEY(parsed)));
  out.common_name_ = common_name_of(X509_get_subject_name(parsed));
  DUNLIN_ASSIGN(out.validity_.from, utc_of(X509_get0_notBefore(parsed)));
  DUNLIN_ASSIGN(out.validity_.until, utc_of(X509_get0_notAfter(parsed)));
  const auto extension = [&](int id) { return X509_get_ext_d2i(parsed, id, nullptr, nullptr); };
  const Owned<BASIC_CONSTRAINTS, BASIC_CONSTRAINTS_free> constraints(
      static_cast<BASIC_CONSTRAINTS*>(extension(NID_basic_constraints)));
  const AlternativeNames names(static_cast<GENERAL_NAMES*>(extension(NID_subject_alt_name)));
  ERR_clear_error();  // a malformed extension counts as absent
  out.is_authority_ = constraints && constraints->ca != 0;
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    int kind = 0;
    const void* const value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names.get(), i), &kind);
    if (kind != GEN_URI && kind != GEN_DNS && kind != GEN_IPADD) continue;
    const ByteView bytes = bytes_of(static_cast<const ASN1_STRING*>(value));
    const std::string text(bytes.begin(), bytes.end());
    if (kind == GEN_IPADD) {
      if (bytes.size() == 4) out.hosts_.push_back(text_of_address(bytes));
    } else if (kind == GEN_DNS) {
      if (!text.ends_with(kReservedDomain)) out.hosts_.push_back(text);
    } else if (!out.member_) {
      out.member_ = member_of(text);
    } else if (text == kManages) {
      out.member_->manages = true;
    } else if (text.starts_with(kClassUri)) {
      out.member_->device_class = unescaped(text.substr(kClassUri.size())).value_or("");
    }
  }
  return out;
}

std::string Certificate::to_pem() const {
  return pem_of("CERTIFICATE", der_);
}

bool is_signed_by_itself(const Certificate& certificate) {
  return is_signed_by(certificate, certificate);
}

bool succeeds(const Certificate& newer, const Certificate& former) {
  if (!newer.is_authority() || newer.public_key() != former.public_key() ||
      newer.common_name() != former.common_name() ||
      newer.validity().until <= former.validity().until)
    return false;
  return is_signed_by(newer, former);
}

Result<void> verify(const Certificate& certificate, const Certificate& authority,
                    std::optional<UtcMicros> now, Verifier* verifier) {
  const auto untrusted = [](const std::string& why) { return Error{Errc::untrusted, why}; };
  if (!authority.is_authority()) return untrusted("its issuer is not an authority");
  if (!certificate.member() || certificate.is_authority())
    return untrusted("it is not the certificate of a member");
  if (!is_signed_by(certificate, authority, verifier))
    return untrusted("the fleet's authority did not sign it");
  if (certificate.common_name() != certificate.node().to_string())
    return untrusted("it names another node than the one of its key");
  if (certificate.member()->fleet != authority.common_name())
    return untrusted("it belongs to the fleet " + certificate.member()->fleet);
  for (const Certificate* each : {&certificate, &authority}) {
    if (now && *now < each->validity().from)
      return {Errc::expired, "the certificate is not valid yet"};
    if (now && *now > each->validity().until) return {Errc::expired, "the certificate has expired"};
  }
  return {};
}

namespace {

class CertificateAdmission final : public Admission {
 public:
  CertificateAdmission(Certificate authority, Verifier* verifier)
      : authority_(std::move(authority)), verifier_(verifier) {}
  const NodeId& authority() const override { return node_; }
  Result<Admitted> examine(ByteView der) override {
    DUNLIN_ASSIGN(const Certificate certificate, Certificate::from_der(der));
    DUNLIN_TRY(verify(certificate, authority_, std::nullopt, verifier_));
    const Member& member = *certificate.member();
    const bool mirror = member.role == kMirrorRole;
    if (!member.is_agent() && member.role != "gateway")
      return {Errc::untrusted,
              "a certificate with the role " + member.role + " does not admit a node"};
    const std::vector<std::string> cells = cells_of(member.cell);
    const bool fleet = mirror && std::ranges::find(cells, kBackboneName) != cells.end();
    return Admitted{certificate.node(),
                    member.role == "gateway",
                    member.name,
                    mirror,
                    fleet,
                    certificate.validity().until,
                    member.may_manage(),
                    cells,
                    member.device_class};
  }

 private:
  Certificate authority_;
  Verifier* verifier_;
  NodeId node_ = authority_.node();
};

}  // namespace

std::unique_ptr<Admission> make_admission(Certificate authority, Verifier* verifier) {
  return std::make_unique<CertificateAdmission>(std::move(authority), verifier);
}

namespace {

// Makes a self-signed certificate for an authority.
Result<Certificate> certificate_of(NodeKey& key, const std::string& fleet, Validity validity) {
  if (!is_name(fleet)) return {Errc::invalid_argument, "invalid name of a fleet"};
  return sign({key,
               nullptr,
               key.public_key(),
               fleet,
               validity,
               {{NID_basic_constraints, "critical,CA:TRUE,pathlen:0"},
                {NID_key_usage, "critical,keyCertSign"}}});
}

}  // namespace

Result<Authority> Authority::create(std::unique_ptr<NodeKey> key, const std::string& fleet,
                                    Validity validity) {
  DUNLIN_ASSIGN(Certificate certificate, certificate_of(*key, fleet, validity));
  return Authority(std::move(key), std::move(certificate));
}

Result<Authority> Authority::load(std::unique_ptr<NodeKey> key, Certificate certificate) {
  if (!certificate.is_authority() || certificate.public_key() != key->public_key())
    return {Errc::untrusted, "the certificate does not belong to the authority's key"};
  return Authority(std::move(key), std::move(certificate));
}

Result<void> Authority::renew(Validity validity) {
  DUNLIN_ASSIGN(certificate_, certificate_of(*key_, fleet(), validity));
  return {};
}

Result<Certificate> Authority::issue(ByteView public_key, const Member& member, Validity validity,
                                     const std::vector<std::string>& hosts) {
  if (member.fleet != fleet())
    return {Errc::invalid_argument, "the member belongs to another fleet"};
  DUNLIN_ASSIGN(const AlternativeNames names, subject_names(member, hosts));
  return sign({*key_,
               &certificate_,
               public_key,
               node_id_of(public_key).to_string(),
               validity,
               {{NID_basic_constraints, "CA:FALSE"},
                {NID_key_usage, "critical,digitalSignature"},
                {NID_ext_key_usage, hosts.empty() ? "clientAuth" : "serverAuth,clientAuth"}},
               names.get()});
}

Result<std::string> make_request(const NodeKey& key, const std::string& name) {
  if (!is_name(name)) return {Errc::invalid_argument, "invalid name of a device"};
  DUNLIN_ASSIGN(const OpensslKey pair, openssl_private_key(key));
  const OwnedRequest made(X509_REQ_new());
  if (!made || !set_common_name(X509_REQ_get_subject_name(made.get()), name) ||
      X509_REQ_set_pubkey(made.get(), pair.get()) != 1 ||
      X509_REQ_sign(made.get(), pair.get(), EVP_sha256()) <= 0)
    return failed(Errc::io, "OpenSSL cannot make a certificate request");
  return pem_of("CERTIFICATE REQUEST", der_of(i2d_X509_REQ, made.get()));
}

Result<Request> read_request(std::string_view pem) {
  DUNLIN_ASSIGN(const Bytes der, security::from_pem("CERTIFICATE REQUEST", pem));
  const unsigned char* at = der.data();
  const OwnedRequest parsed(reinterpret_cast<X509_REQ*>(ASN1_item_d2i_ex(
      nullptr, &at, std::ssize(der), ASN1_ITEM_rptr(X509_REQ), parser_context(), nullptr)));
  if (!parsed || !std::ranges::equal(der_of(i2d_X509_REQ, parsed.get()), der))
    return failed(Errc::malformed, "not a certificate signing request");
  Request request;
  DUNLIN_ASSIGN(request.public_key, public_key_of(X509_REQ_get_X509_PUBKEY(parsed.get())));
  request.name = common_name_of(X509_REQ_get_subject_name(parsed.get()));
  const OpensslKey key = openssl_public_key(request.public_key);
  if (!key || X509_REQ_get_signature_nid(parsed.get()) != NID_ecdsa_with_SHA256 ||
      X509_REQ_verify(parsed.get(), key.get()) != 1)
    return failed(Errc::bad_signature, "the request was not signed with its key");
  return request;
}

}  // namespace dunlin::security
