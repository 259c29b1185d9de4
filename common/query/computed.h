#pragma once

#include "common/query/request.h"
#include "common/series/scan/series_set.h"

// A *computed value* is a formula that queries read like a stream with the one field `value`
// (docs/internals/formulas.md). This header is all that queries know of it. The evaluation is in
// gateway/formulas, so an agent has no computed values.
namespace dunlin::query {

inline constexpr char kComputedField[] = "value";
// This sign and a formula name a value that nobody has saved. It also begins a rule's formula.
inline constexpr char kFormulaSign = '=';

// Delivers the readings of a computed value. It must not outlive the snapshot's transaction.
class ComputedCursor {
 public:
  virtual ~ComputedCursor() = default;
  // Returns a batch of one series, or null at the end. It is valid until the next call. Each series
  // comes in the order of time, but series may take turns. A batch has either readings or one
  // rollup, and lies wholly inside or outside of the range. A reading without a value ends the
  // value before it. Errors: those of SeriesCursor, and `invalid_argument`.
  virtual Result<const Batch*> next() = 0;
  virtual const Series& series(std::uint32_t id) const = 0;
};

// A formula whose names are looked up in one catalog.
class ComputedValue {
 public:
  enum class Use {
    rows,        // the readings and whole periods that begin in the range
    aggregates,  // also expired hours and the neighbours of the range; buckets may cut periods
    latest,      // the present value of each series, whatever the range
  };
  // What only the series of the operands can tell.
  struct Traits {
    FieldKind kind = FieldKind::measurement;
    bool holds = true;        // a value holds until the next one
    std::string period = {};  // such as "1d" if it has one value for each period
    std::size_t series = 0;
    std::string unit = {};  // that which the formula gives all its series, or ""
  };

  virtual ~ComputedValue() = default;
  virtual Result<Traits> traits(Snapshot& context) const = 0;
  // `request` must outlive the cursor.
  virtual Result<std::unique_ptr<ComputedCursor>> open(Snapshot& context,
                                                       const SeriesRequest& request,
                                                       Use use) const = 0;

  Catalog::Stream stream, table;  // they have only names and columns
  std::set<std::string> reads;    // the streams of its operands, also through other values
  std::string zone;               // its days begin in this zone unless a request names one; or ""
};

// The saved formulas, and those that one transaction has looked up. For one thread.
class ComputedValues {
 public:
  // Looks up the names of a formula, and reads no readings.
  using Bind = Result<std::unique_ptr<ComputedValue>> (*)(Snapshot& context,
                                                          const std::string& name,
                                                          const std::string& formula);
  // Gives all readers of the process their computed values. Call it before the first one opens.
  static void enable(Bind bind);

  // Reads the formulas from the tables in `schema`. Returns whether they have changed.
  Result<bool> read(storage::Connection& db, const std::string& schema);
  const std::map<std::string, std::string>& formulas() const { return formulas_; }  // by name
  // Ends the life of all that find() has returned.
  void forget() { bound_.clear(); }

  // Returns null if the name belongs to a stream or to nothing, or `invalid_argument` if its
  // formula does not fit the streams. To a limited reader, such a saved formula does not exist.
  static Result<const ComputedValue*> find(Snapshot& context, const std::string& name);
  // Returns the value that has this `stream` or `table`, or null.
  static const ComputedValue* of(const Snapshot& context, const Catalog::Stream& stream);

 private:
  std::map<std::string, std::string> formulas_;
  std::map<std::string, std::unique_ptr<const ComputedValue>> bound_;
  int depth_ = 0;
};

// Like series::choose_fields(), but also finds a computed value.
Result<ChosenFields> choose_fields(Snapshot& context, const std::string& stream,
                                   const std::vector<std::string>& names);
// Gives the buckets of a request the zone of its computed value, unless they have one.
Result<void> default_to_own_zone(Snapshot& context, SeriesRequest& request);

}  // namespace dunlin::query
