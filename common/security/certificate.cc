#include "common/security/certificate.h"

#include <mbedtls/asn1.h>
#include <mbedtls/asn1write.h>
#include <mbedtls/base64.h>
#include <mbedtls/ecp.h>
#include <mbedtls/error.h>
#include <mbedtls/oid.h>
#include <mbedtls/pem.h>
#include <mbedtls/x509_crt.h>
#include <mbedtls/x509_csr.h>
#include <algorithm>
#include <array>
#include <chrono>
#include <cstring>

#include "common/base/check.h"
#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/security/mbedtls.h"
#include "common/security/public_key.h"

namespace dunlin::security {

namespace {

constexpr std::size_t kDerBytesMax = 4096;
constexpr unsigned char kUri = 6, kDns = 2, kAddress = 7;  // tags of X.509 GeneralName

using ParsedCertificate =
    MbedObject<mbedtls_x509_crt, mbedtls_x509_crt_init, mbedtls_x509_crt_free>;
using CertificateWriter =
    MbedObject<mbedtls_x509write_cert, mbedtls_x509write_crt_init, mbedtls_x509write_crt_free>;
using ParsedRequest = MbedObject<mbedtls_x509_csr, mbedtls_x509_csr_init, mbedtls_x509_csr_free>;
using RequestWriter =
    MbedObject<mbedtls_x509write_csr, mbedtls_x509write_csr_init, mbedtls_x509write_csr_free>;

Error failed(const std::string& what, int code) {
  std::array<char, 128> text{};
  mbedtls_strerror(code, text.data(), text.size());
  return {Errc::io, what + ": " + text.data()};
}

Result<void> load_private(const NodeKey& key, KeyContext& out) {
  DUNLIN_ASSIGN(const std::string pem, key.to_pem());
  const int code = parse_private_key(out.get(), pem);
  return code == 0 ? Result<void>{} : failed("cannot read a key", code);
}

Result<void> load_public(ByteView der, KeyContext& out) {
  if (!is_public_key_form(der)) return {Errc::malformed, "not a P-256 public key"};
  if (mbedtls_pk_parse_public_key(out.get(), der.data(), der.size()) != 0)
    return {Errc::malformed, "not a point on P-256"};
  return {};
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
// Only the broker gets this DNS name. So a microcontroller checks the broker's role with the
// ordinary name check of its TLS library, even if it connects to an IP address.
constexpr std::string_view kBrokerDnsName = "broker.dunlin.invalid";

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

// Returns the four bytes of an IPv4 address; nothing for a DNS name.
std::optional<std::array<unsigned char, 4>> address_of(const std::string& host) {
  std::array<unsigned, 4> n{};
  char rest = 0;
  if (std::sscanf(host.c_str(), "%3u.%3u.%3u.%3u%c", &n[0], &n[1], &n[2], &n[3], &rest) != 4)
    return {};
  std::array<unsigned char, 4> out{};
  for (std::size_t i = 0; i < 4; ++i) {
    if (n[i] > 255) return {};
    out[i] = static_cast<unsigned char>(n[i]);
  }
  return out;
}

std::string text_of_address(ByteView bytes) {
  std::string out;
  for (const std::uint8_t byte : bytes) out += (out.empty() ? "" : ".") + std::to_string(byte);
  return out;
}

// ---- extensions: DER, written backwards ----

class DerWriter {
 public:
  void name(unsigned char kind, ByteView bytes) {
    note(mbedtls_asn1_write_raw_buffer(&at_, buffer_.data(), bytes.data(), bytes.size()));
    note(mbedtls_asn1_write_len(&at_, buffer_.data(), bytes.size()));
    note(mbedtls_asn1_write_tag(&at_, buffer_.data(),
                                static_cast<unsigned char>(MBEDTLS_ASN1_CONTEXT_SPECIFIC | kind)));
  }
  void object(const std::string& id) {
    note(mbedtls_asn1_write_oid(&at_, buffer_.data(), id.data(), id.size()));
  }
  // Wraps everything written so far in an ASN.1 SEQUENCE and returns its DER bytes.
  Result<Bytes> sequence() {
    const std::size_t size = static_cast<std::size_t>(buffer_.data() + buffer_.size() - at_);
    note(mbedtls_asn1_write_len(&at_, buffer_.data(), size));
    note(mbedtls_asn1_write_tag(&at_, buffer_.data(),
                                MBEDTLS_ASN1_CONSTRUCTED | MBEDTLS_ASN1_SEQUENCE));
    if (code_ < 0) return {Errc::too_large, "the names do not fit into a certificate"};
    return Bytes(at_, buffer_.data() + buffer_.size());
  }

 private:
  void note(int code) { code_ = std::min(code_, code); }

  std::array<unsigned char, 1024> buffer_{};
  unsigned char* at_ = buffer_.data() + buffer_.size();
  int code_ = 0;
};

Result<Bytes> subject_names(const Member& member, const std::vector<std::string>& hosts) {
  DerWriter der;
  if (member.role == "broker") der.name(kDns, as_bytes(kBrokerDnsName));
  for (auto host = hosts.rbegin(); host != hosts.rend(); ++host) {
    // A gateway chooses its hosts when it joins, and a wildcard would match, too.
    if (lower(*host).find(".dunlin.invalid") != std::string::npos)
      return {Errc::invalid_argument, "host names in dunlin.invalid are reserved"};
    if (const auto address = address_of(*host)) {
      der.name(kAddress, *address);
    } else {
      der.name(kDns, as_bytes(*host));
    }
  }
  if (!member.device_class.empty())
    der.name(kUri, as_bytes(std::string(kClassUri) + escaped(member.device_class)));
  if (member.manages) der.name(kUri, as_bytes(kManages));
  der.name(kUri, as_bytes(uri_of(member)));
  return der.sequence();
}

Result<Bytes> key_purposes(bool serves) {
  DerWriter der;
  der.object(MBEDTLS_OID_CLIENT_AUTH);
  if (serves) der.object(MBEDTLS_OID_SERVER_AUTH);
  return der.sequence();
}

// ---- times ----

// Returns YYYYMMDDhhmmss.
std::string x509_time(UtcMicros time) {
  std::string text = utc_second_text(time);
  std::erase_if(text, [](char c) { return c < '0' || c > '9'; });
  return text;
}

Result<UtcMicros> utc_of(const mbedtls_x509_time& time) {
  using namespace std::chrono;
  const year_month_day date{year(time.year), month(static_cast<unsigned>(time.mon)),
                            day(static_cast<unsigned>(time.day))};
  if (!date.ok()) return {Errc::malformed, "the certificate has an invalid date"};
  const sys_seconds at = sys_days(date) + hours(time.hour) + minutes(time.min) + seconds(time.sec);
  return UtcMicros{at.time_since_epoch().count()} * 1'000'000;
}

// ---- writing ----

struct Signing {
  NodeKey& issuer;
  std::string issuer_name;
  ByteView public_key;
  std::string subject_name;
  Validity validity;
};

// Signs a certificate. `extend` adds the X.509 extensions for this type of certificate.
template <typename Extend>
Result<Certificate> sign(const Signing& what, Extend extend) {
  KeyContext issuer, subject;
  DUNLIN_TRY(load_private(what.issuer, issuer));
  DUNLIN_TRY(load_public(what.public_key, subject));
  if (what.validity.from < 0 || what.validity.until <= what.validity.from ||
      what.validity.until >= kLatestUtc)
    return {Errc::invalid_argument, "the certificate would never be valid"};

  CertificateWriter writer;
  std::array<unsigned char, 16> serial{};
  random_bytes(serial);
  // Make the serial number positive, with no leading zero byte.
  serial[0] = static_cast<unsigned char>(1 + serial[0] % 127);
  int code = set_serial(writer.get(), serial);
  const auto next = [&](int result) { code = code == 0 ? result : code; };
  mbedtls_x509write_crt_set_version(writer.get(), MBEDTLS_X509_CRT_VERSION_3);
  mbedtls_x509write_crt_set_md_alg(writer.get(), MBEDTLS_MD_SHA256);
  mbedtls_x509write_crt_set_issuer_key(writer.get(), issuer.get());
  mbedtls_x509write_crt_set_subject_key(writer.get(), subject.get());
  next(mbedtls_x509write_crt_set_issuer_name(writer.get(), what.issuer_name.c_str()));
  next(mbedtls_x509write_crt_set_subject_name(writer.get(), what.subject_name.c_str()));
  next(mbedtls_x509write_crt_set_validity(writer.get(), x509_time(what.validity.from).c_str(),
                                          x509_time(what.validity.until).c_str()));
  next(mbedtls_x509write_crt_set_subject_key_identifier(writer.get()));
  next(mbedtls_x509write_crt_set_authority_key_identifier(writer.get()));
  next(extend(writer.get()));
  if (code != 0) return failed("cannot make a certificate", code);
  std::array<unsigned char, kDerBytesMax> der{};
  const int size =
      mbedtls_x509write_crt_der(writer.get(), der.data(), der.size(), fill_random, nullptr);
  if (size <= 0) return failed("cannot sign a certificate", size);
  return Certificate::from_der(ByteView(der).last(static_cast<std::size_t>(size)));
}

std::string pem_of(const char* kind, ByteView der) {
  const std::string begin = std::string("-----BEGIN ") + kind + "-----\n";
  const std::string end = std::string("-----END ") + kind + "-----\n";
  std::string out(2 * kDerBytesMax, '\0');
  std::size_t size = 0;
  DUNLIN_CHECK(mbedtls_pem_write_buffer(begin.c_str(), end.c_str(), der.data(), der.size(),
                                        reinterpret_cast<unsigned char*>(out.data()), out.size(),
                                        &size) == 0);
  out.resize(size - 1);  // drop the terminating NUL character
  return out;
}

// Returns the content of the only PEM block of that kind in the text.
Result<Bytes> from_pem(const char* kind, std::string_view pem) {
  const std::string begin = std::string("-----BEGIN ") + kind + "-----";
  const std::string end = std::string("-----END ") + kind + "-----";
  const std::size_t first = pem.find(begin);
  const std::size_t last = pem.find(end);
  const Error malformed{Errc::malformed,
                        std::string("expected exactly one ") + kind + " in PEM form"};
  if (first == std::string_view::npos || last == std::string_view::npos || last < first ||
      pem.find(begin, first + 1) != std::string_view::npos || pem.size() > 3 * kDerBytesMax)
    return malformed;
  Bytes der(kDerBytesMax);
  std::size_t size = 0;
  const std::string_view body = pem.substr(first + begin.size(), last - first - begin.size());
  if (mbedtls_base64_decode(der.data(), der.size(), &size,
                            reinterpret_cast<const unsigned char*>(body.data()), body.size()) != 0)
    return malformed;
  der.resize(size);
  return der;
}

std::string common_name_of(const mbedtls_x509_name& subject) {
  for (const mbedtls_x509_name* part = &subject; part != nullptr; part = part->next) {
    if (MBEDTLS_OID_CMP(MBEDTLS_OID_AT_CN, &part->oid) == 0)
      return {reinterpret_cast<const char*>(part->val.p), part->val.len};
  }
  return {};
}

Result<Bytes> public_key_of(mbedtls_pk_context& key) {
  std::array<unsigned char, 256> der{};
  const int size = mbedtls_pk_write_pubkey_der(&key, der.data(), der.size());
  if (size <= 0) return {Errc::malformed, "not a P-256 public key"};
  const ByteView bytes = ByteView(der).last(static_cast<std::size_t>(size));
  if (!is_public_key_form(bytes)) return {Errc::malformed, "not a P-256 public key"};
  return Bytes(bytes.begin(), bytes.end());
}

Result<void> parse(ByteView der, ParsedCertificate& out) {
  const int code = mbedtls_x509_crt_parse_der(out.get(), der.data(), der.size());
  if (code != 0 || out->raw.len != der.size() || out->next != nullptr)
    return {Errc::malformed, "not an X.509 certificate"};
  return {};
}

// Returns whether the key signed `body`, the first part of a certificate or request. The algorithm
// and the signature follow it. Accepts only ECDSA with SHA-256.
bool is_signed(const mbedtls_x509_buf& whole, const mbedtls_x509_buf& body, ByteView public_key,
               Verifier* verifier = nullptr) {
  unsigned char* at = body.p + body.len;
  const unsigned char* const end = whole.p + whole.len;
  mbedtls_asn1_buf algorithm{}, parameters{};
  if (mbedtls_asn1_get_alg(&at, end, &algorithm, &parameters) != 0 ||
      MBEDTLS_OID_CMP(MBEDTLS_OID_ECDSA_SHA256, &algorithm) != 0)
    return false;
  std::size_t size = 0;
  if (mbedtls_asn1_get_bitstring_null(&at, end, &size) != 0) return false;
  const Result<Signature> signature = signature_from_der({at, size});
  const std::unique_ptr<Verifier> reference = make_mbedtls_verifier();
  if (verifier == nullptr) verifier = reference.get();
  return signature.ok() && verifier->verify(public_key, {body.p, body.len}, *signature).ok();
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
  ParsedCertificate parsed;
  DUNLIN_TRY(parse(der, parsed));
  Certificate out;
  out.der_.assign(der.begin(), der.end());
  DUNLIN_ASSIGN(out.public_key_, public_key_of(parsed->pk));
  out.common_name_ = common_name_of(parsed->subject);
  DUNLIN_ASSIGN(out.validity_.from, utc_of(parsed->valid_from));
  DUNLIN_ASSIGN(out.validity_.until, utc_of(parsed->valid_to));
  out.is_authority_ = security::is_authority(*parsed.get());
  for (const mbedtls_x509_sequence* name = &parsed->subject_alt_names; name != nullptr;
       name = name->next) {
    const auto is = [&](int kind) {
      return name->buf.tag == (MBEDTLS_ASN1_CONTEXT_SPECIFIC | kind);
    };
    const ByteView bytes(name->buf.p, name->buf.len);
    const std::string text(bytes.begin(), bytes.end());
    if (is(kUri) && !out.member_) out.member_ = member_of(text);
    if (is(kUri) && out.member_ && text == kManages) out.member_->manages = true;
    if (is(kUri) && out.member_ && text.starts_with(kClassUri))
      out.member_->device_class = unescaped(text.substr(kClassUri.size())).value_or("");
    if (is(kDns) && text != kBrokerDnsName) out.hosts_.push_back(text);
    if (is(kAddress) && bytes.size() == 4) out.hosts_.push_back(text_of_address(bytes));
  }
  return out;
}

std::string Certificate::to_pem() const {
  return pem_of("CERTIFICATE", der_);
}

namespace {

// Returns whether the authority signed a certificate. Ignores its validity period.
bool is_signed_by(const Certificate& certificate, const Certificate& authority,
                  Verifier* verifier = nullptr) {
  ParsedCertificate parsed;
  return parse(certificate.der(), parsed).ok() &&
         common_name_of(parsed->issuer) == authority.common_name() &&
         is_signed(parsed->raw, parsed->tbs, authority.public_key(), verifier);
}

}  // namespace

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
  const std::string name = "CN=" + fleet;
  return sign({key, name, key.public_key(), name, validity}, [](mbedtls_x509write_cert* writer) {
    const int code = mbedtls_x509write_crt_set_basic_constraints(writer, 1, 0);
    return code != 0 ? code
                     : mbedtls_x509write_crt_set_key_usage(writer, MBEDTLS_X509_KU_KEY_CERT_SIGN);
  });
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
  DUNLIN_ASSIGN(const Bytes names, subject_names(member, hosts));
  DUNLIN_ASSIGN(const Bytes purposes, key_purposes(!hosts.empty()));
  const std::string subject = "CN=" + node_id_of(public_key).to_string();
  return sign(
      {*key_, "CN=" + fleet(), public_key, subject, validity}, [&](mbedtls_x509write_cert* writer) {
        int code = mbedtls_x509write_crt_set_basic_constraints(writer, 0, -1);
        const auto add = [&](const std::string& id, const Bytes& value) {
          if (code == 0)
            code = mbedtls_x509write_crt_set_extension(writer, id.data(), id.size(), 0,
                                                       value.data(), value.size());
        };
        add(MBEDTLS_OID_SUBJECT_ALT_NAME, names);
        add(MBEDTLS_OID_EXTENDED_KEY_USAGE, purposes);
        return code != 0
                   ? code
                   : mbedtls_x509write_crt_set_key_usage(writer, MBEDTLS_X509_KU_DIGITAL_SIGNATURE);
      });
}

Result<std::string> make_request(const NodeKey& key, const std::string& name) {
  if (!is_name(name)) return {Errc::invalid_argument, "invalid name of a device"};
  KeyContext context;
  DUNLIN_TRY(load_private(key, context));
  RequestWriter writer;
  mbedtls_x509write_csr_set_md_alg(writer.get(), MBEDTLS_MD_SHA256);
  mbedtls_x509write_csr_set_key(writer.get(), context.get());
  const std::string subject = "CN=" + name;
  if (const int code = mbedtls_x509write_csr_set_subject_name(writer.get(), subject.c_str()))
    return failed("cannot make a certificate request", code);
  std::array<unsigned char, kDerBytesMax> der{};
  const int size =
      mbedtls_x509write_csr_der(writer.get(), der.data(), der.size(), fill_random, nullptr);
  if (size <= 0) return failed("cannot sign a certificate request", size);
  return pem_of("CERTIFICATE REQUEST", ByteView(der).last(static_cast<std::size_t>(size)));
}

Result<Request> read_request(std::string_view pem) {
  DUNLIN_ASSIGN(const Bytes der, security::from_pem("CERTIFICATE REQUEST", pem));
  ParsedRequest parsed;
  if (mbedtls_x509_csr_parse_der(parsed.get(), der.data(), der.size()) != 0 ||
      parsed->raw.len != der.size())
    return {Errc::malformed, "not a certificate signing request"};
  Request request;
  DUNLIN_ASSIGN(request.public_key, public_key_of(parsed->pk));
  request.name = common_name_of(parsed->subject);
  if (!is_signed(parsed->raw, parsed->cri, request.public_key))
    return {Errc::bad_signature, "the request was not signed with its key"};
  return request;
}

}  // namespace dunlin::security
