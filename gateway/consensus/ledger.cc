#include "gateway/consensus/ledger.h"

#include <sstream>

#include "common/core/log/limits.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kJournalLength = 256;
constexpr std::size_t kKeysInPage = 500;

std::string value_of(const tables::Change& change) {
  return std::string(as_text(tables::encode_change(change).cbor));
}

Result<tables::Change> change_from(std::string_view value) {
  Result<tables::Change> change = tables::decode_change(as_bytes(value));
  if (change.ok() && !change->snapshot_of) return change;
  return {Errc::malformed, "etcd has a value that this version of Dunlin cannot read"};
}

}  // namespace

std::string Head::text() const {
  if (revision == 0) return "";
  return std::to_string(revision) + " " + std::to_string(token) + " " + cluster +
         (halted ? " halted" : " open") + (lost_from > 0 ? " " + std::to_string(lost_from) : "");
}

Result<Head> Head::parse(std::string_view text) {
  Head head;
  std::istringstream words{std::string(text)};
  std::string state;
  words >> head.revision >> head.token >> head.cluster >> state >> head.lost_from;
  head.halted = state == "halted";
  if (head.revision > 0 && head.revision < kSeqMax / 4 && head.text() == text) return head;
  return {Errc::malformed, "etcd has a head that this version of Dunlin cannot read"};
}

std::string Decision::encode() const {
  return head.text() + "\n" + value_of(change);
}

Result<Decision> Decision::decode(std::string_view value) {
  const std::size_t end = std::min(value.find('\n'), value.size());
  Decision decision;
  DUNLIN_ASSIGN(decision.head, Head::parse(value.substr(0, end)));
  DUNLIN_ASSIGN(decision.change, change_from(value.substr(std::min(end + 1, value.size()))));
  return decision;
}

Ledger::Ledger(Etcd etcd, const std::string& fleet, std::stop_token stop)
    : etcd_(etcd),
      prefix_(etcd.prefix().empty() ? "dunlin/" + fleet + "/" : etcd.prefix()),
      stop_(std::move(stop)),
      journal_limit_(kJournalLength),
      page_limit_(kKeysInPage) {}

// Returns a key that sorts by `revision`.
std::string Ledger::numbered(const char* folder, std::uint64_t revision) const {
  const std::string digits = std::to_string(revision);
  return prefix_ + folder + std::string(20 - digits.size(), '0') + digits;
}

// Returns a transaction that reads the head and the journal, unless `known` is still the head. It
// reads the journal from the known write on, so that we can check that the later writes follow from
// that one.
Etcd::Txn Ledger::compare_with(const Head& known) const {
  return {.expected = {prefix_ + "head", known.text()},
          .otherwise = {{prefix_ + "head"},
                        {numbered("journal/", known.revision),
                         numbered("journal/", known.revision + journal_limit_)}}};
}

Result<Etcd::Answer> Ledger::send(const Etcd::Txn& txn) {
  Result<Etcd::Answer> answer = etcd_.txn(txn, stop_);
  // Ask for less after a failure, but for at least two writes. The known write and the next one
  // show whether an append() has succeeded.
  if (!answer.ok()) journal_limit_ = std::max<std::size_t>(journal_limit_ / 2, 2);
  return answer;
}

// Reads the answer to compare_with(). `own` is the head that the transaction tried to write.
Result<Ledger::News> Ledger::news_in(const Etcd::Answer& answer, const Head& known,
                                     const Head* own) {
  News news{answer.succeeded ? known : Head(), answer.cluster, answer.revision};
  std::vector<tables::Change> changes;
  std::optional<Head> reached;
  if (answer.succeeded || known.revision == 0) reached = known;
  bool rival = false;
  for (const Etcd::Pair& pair : answer.pairs) {
    if (pair.key == prefix_ + "head") {
      DUNLIN_ASSIGN(news.head, Head::parse(pair.value));
      continue;
    }
    DUNLIN_ASSIGN(Decision decision, Decision::decode(pair.value));
    if (own != nullptr && decision.head.revision == own->revision)
      (decision.head == *own ? news.written : rival) = true;
    if (decision.head == known) {
      reached = known;
    } else if (reached && decision.head.revision == reached->revision + 1) {
      reached = decision.head;
      changes.push_back(std::move(decision.change));
    }
  }
  if (answer.repeated && !answer.succeeded && !news.written && !rival)
    return {Errc::timeout, "etcd's answer was lost, and its journal does not show the outcome"};
  if (reached != news.head) return news;
  news.changes = std::move(changes);
  journal_limit_ = std::min(2 * journal_limit_, kJournalLength);
  return news;
}

Result<Ledger::News> Ledger::news_since(const Head& known) {
  DUNLIN_ASSIGN(const Etcd::Answer answer, send(compare_with(known)));
  return news_in(answer, known, nullptr);
}

Result<Ledger::News> Ledger::append(const Head& known, const Decision& write) {
  const std::uint64_t revision = write.head.revision;
  const tables::Change& change = write.change;
  Etcd::Txn txn = compare_with(known);
  txn.puts = {{prefix_ + "head", write.head.text()},
              {numbered("journal/", revision), write.encode()}};
  if (revision > kJournalLength)
    txn.erase = {numbered("journal/", 0), numbered("journal/", revision - kJournalLength + 1)};
  if (!change.definitions.empty()) {
    txn.puts.push_back({numbered("state/definitions/", revision),
                        value_of({.time = change.time, .definitions = change.definitions})});
  }
  for (const tables::Change::Part& part : change.parts) {
    for (const tables::Change::Row& row : part.rows) {
      txn.puts.push_back(
          {numbered("state/rows/", part.table) + "/" + to_hex(tables::encode_key(row.key)),
           value_of({.time = change.time, .parts = {{part.table, part.columns, {row}}}})});
    }
  }
  DUNLIN_ASSIGN(const Etcd::Answer answer, send(txn));
  if (answer.succeeded)
    return News{write.head, answer.cluster, answer.revision, std::vector{change}, true};
  Result<News> news = news_in(answer, known, &write.head);
  return news.ok() || !answer.repeated ? news : Error{Errc::timeout, news.error().context};
}

Result<void> Ledger::read_state(
    const News& news, const std::function<Result<void>(std::vector<tables::Change>)>& take) {
  // In ASCII, '0' follows '/', so this range has exactly the keys that begin with "state/".
  Etcd::Range range{prefix_ + "state/", prefix_ + "state0", page_limit_, news.etcd_revision};
  while (true) {
    const Result<Etcd::Answer> page = etcd_.range(range, stop_);
    if (!page.ok()) {
      if (page.error().code == Errc::not_connected) page_limit_ = (page_limit_ + 1) / 2;
      return page.error();
    }
    std::vector<tables::Change> changes;
    for (const Etcd::Pair& pair : page->pairs) {
      DUNLIN_ASSIGN(changes.emplace_back(), change_from(pair.value));
      range.from = pair.key + '\0';
    }
    DUNLIN_TRY(take(std::move(changes)));
    if (!page->more || page->pairs.empty()) break;
  }
  page_limit_ = std::min(2 * page_limit_, kKeysInPage);
  return {};
}

}  // namespace dunlin::gateway
