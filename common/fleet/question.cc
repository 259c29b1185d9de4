#include "common/fleet/question.h"

#include "common/security/hpke.h"

namespace dunlin::fleet {

namespace {

constexpr std::string_view kQuestionStart = "\x84\x68question";  // the CBOR of ["question", ...
constexpr std::string_view kQuestionInfo = "dunlin-question-1", kAnswerInfo = "dunlin-answer-1";

Bytes statement_about(ByteView sealed) {
  Bytes statement(kQuestionInfo.begin(), kQuestionInfo.end());
  statement.push_back('\n');
  statement.insert(statement.end(), sealed.begin(), sealed.end());
  return statement;
}

Result<Question> read_question(ByteView bytes) {
  CborReader r(bytes);
  Question question;
  DUNLIN_TRY(r.array());  // a later version may append items
  DUNLIN_TRY(r.bytes_into(question.id));
  DUNLIN_ASSIGN(question.time, r.integer());
  DUNLIN_ASSIGN(const ByteView key, r.bytes());
  question.reply_key.assign(key.begin(), key.end());
  DUNLIN_ASSIGN(const std::uint64_t kind, r.uint());
  if (kind > static_cast<std::uint64_t>(Question::Kind::test))
    return {Errc::unsupported, "the question is of a later kind"};
  question.kind = static_cast<Question::Kind>(kind);
  DUNLIN_ASSIGN(question.input, r.text());
  DUNLIN_ASSIGN(question.settings, read_settings(r));
  DUNLIN_ASSIGN(const std::int64_t wait, r.integer());
  question.wait = std::clamp(Duration(wait), Duration(), kTestMax);
  return question;
}

}  // namespace

bool is_question(ByteView message) {
  return as_text(message).starts_with(kQuestionStart);
}

Result<Bytes> seal_question(const Question& question, ByteView device_key, Signer& signer,
                            ByteView certificate) {
  Bytes body, out(kQuestionStart.begin(), kQuestionStart.end());
  CborWriter inner(body), outer(out);
  inner.array(7);
  inner.bytes(question.id);
  inner.integer(question.time);
  inner.bytes(question.reply_key);
  inner.uint(static_cast<std::uint64_t>(question.kind));
  inner.text(question.input);
  write_settings(inner, question.settings);
  inner.integer(question.wait.count());
  DUNLIN_ASSIGN(const Bytes sealed, security::seal(device_key, {kQuestionInfo}, body));
  DUNLIN_ASSIGN(const Signature signature, signer.sign(statement_about(sealed)));
  outer.bytes(sealed);
  outer.bytes(certificate);
  outer.bytes(signature);
  if (out.size() <= kDesiredBytesMax) return out;
  return {Errc::too_large, "the input takes more than 64 KiB"};
}

Result<Question> open_question(ByteView message, const Recipient& recipient,
                               const security::NodeKey& key) {
  if (!is_question(message)) return {Errc::malformed, "the message is no question"};
  CborReader r(message.subspan(kQuestionStart.size()));
  DUNLIN_ASSIGN(const ByteView sealed, r.bytes());
  DUNLIN_ASSIGN(const ByteView certificate, r.bytes());
  Signature signature;
  DUNLIN_TRY(r.bytes_into(signature));
  DUNLIN_TRY(r.finish());
  DUNLIN_ASSIGN(const NodeId signer,
                check_signer(certificate, statement_about(sealed), signature, recipient));
  DUNLIN_ASSIGN(const Bytes body, security::unseal(key, {kQuestionInfo}, sealed));
  DUNLIN_ASSIGN(Question question, read_question(body));
  question.signer = signer;
  return question;
}

Result<Bytes> seal_answer(const Question& question, std::string_view text) {
  return security::seal(question.reply_key, {kAnswerInfo, question.id}, as_bytes(text));
}

Result<std::string> open_answer(const Question& question, ByteView message,
                                const security::NodeKey& key) {
  DUNLIN_ASSIGN(const Bytes text, security::unseal(key, {kAnswerInfo, question.id}, message));
  return std::string(as_text(text));
}

}  // namespace dunlin::fleet
