#include "gateway/influxql/reducers.h"

#include <algorithm>
#include <cmath>

namespace dunlin::influxql {

namespace {

// A copy of a sample that owns its texts.
class OwnedSample {
 public:
  void set(const Sample& sample, std::size_t width) {
    sample_ = sample;
    if (sample.beside == nullptr && sample.value.kind != Type::text) return;
    row_.assign(sample.beside, sample.beside + (sample.beside == nullptr ? 0 : width));
    row_.push_back(sample.value);
    texts_.clear();
    for (const Datum& value : row_) {
      if (value.kind == Type::text)
        texts_.insert(texts_.end(), value.data, value.data + value.size);
    }
    const char* text = texts_.data();
    for (Datum& value : row_) {
      if (value.kind == Type::text) value.data = std::exchange(text, text + value.size);
    }
    sample_.value = row_.back();
    if (sample.beside != nullptr) sample_.beside = row_.data();
  }
  const Sample& get() const { return sample_; }
  std::size_t bytes() const { return sizeof *this + row_.size() * sizeof(Datum) + texts_.size(); }

 private:
  Sample sample_;
  std::vector<Datum> row_;
  std::vector<char> texts_;
};

// count, sum, mean and spread
class OfTotals final : public Reducer {
 public:
  explicit OfTotals(const Setting& setting) : reduce_(setting.call.reduce), type_(setting.type) {}

  void add(const Sample& sample) override { totals_.add(sample.value); }
  void merge(const Sample&, const series::Rollup& run) override { totals_.add(run.totals); }
  void finish(const Bucket& bucket, std::vector<Sample>& out) override {
    out.push_back({bucket.start, reduce_totals(reduce_, std::exchange(totals_, {}), type_)});
  }

 private:
  const Reduce reduce_;
  const Type type_;
  series::Totals totals_;
};

// An aggregate of numbers that means the same as in SQL.
class OfNumbers final : public Reducer {
 public:
  explicit OfNumbers(std::string_view name) : aggregate_(*query::parse_aggregate(name)) {}

  void add(const Sample& sample) override { running_->add(std::array{sample.value.number()}); }
  void merge(const Sample& sample, const series::Rollup& run) override {
    run.single ? add(sample) : void(running_->merge(run.moments()));
  }
  void finish(const Bucket& bucket, std::vector<Sample>& out) override {
    const Datum value = Datum::of(std::exchange(running_, aggregate_.accumulator())->finish());
    // A bucket with values is never filled, even if its result is null.
    out.push_back({bucket.start, value.is_null() ? Datum::of_real(std::nan("")) : value});
  }
  std::size_t bytes() const override { return running_->bytes; }

 private:
  const query::Aggregate aggregate_;
  std::unique_ptr<query::Accumulator> running_ = aggregate_.accumulator();
};

// Returns whether a selector prefers `a` to `b`. As in InfluxDB, the greater value wins among
// equal times, and the earlier time among equal values.
bool is_preferred(Reduce reduce, const Sample& a, const Sample& b) {
  if (reduce == Reduce::first || reduce == Reduce::last) {
    if (a.time != b.time) return (a.time < b.time) == (reduce == Reduce::first);
    const bool false_wins = reduce == Reduce::first && a.value.kind == Type::boolean;
    return false_wins ? is_less(a.value, b.value) : is_less(b.value, a.value);
  }
  const bool least = reduce == Reduce::min || reduce == Reduce::bottom;
  if (is_less(a.value, b.value)) return least;
  return is_less(b.value, a.value) ? !least : a.time < b.time;
}

// first, last, min and max
class Best final : public Reducer {
 public:
  explicit Best(const Setting& setting) : setting_(setting) {}

  void add(const Sample& sample) override {
    if (std::exchange(empty_, false) || is_preferred(setting_.call.reduce, sample, best_.get()))
      best_.set(sample, setting_.width);
  }
  void finish(const Bucket&, std::vector<Sample>& out) override {
    out.push_back(setting_.store.keep(best_.get(), setting_.width));
    empty_ = true;
  }
  std::size_t bytes() const override { return best_.bytes(); }

 private:
  const Setting setting_;
  OwnedSample best_;
  bool empty_ = true;
};

// top and bottom
class Ranking final : public Reducer {
 public:
  explicit Ranking(const Setting& setting)
      : setting_(setting), wanted_(static_cast<std::size_t>(setting.call.amount)) {}

  void add(const Sample& sample) override {
    if (!setting_.call.among.empty()) return add_among(sample);
    if (is_cut_ && !is_preferred(setting_.call.reduce, sample, best_[wanted_ - 1].get())) return;
    set(best_.emplace_back(), sample);
    if (best_.size() >= 2 * wanted_) cut();
  }

  void finish(const Bucket&, std::vector<Sample>& out) override {
    cut();
    std::ranges::stable_sort(best_, {}, [](const OwnedSample& each) { return each.get().time; });
    for (const OwnedSample& each : best_)
      out.push_back(setting_.store.keep(each.get(), setting_.width));
    best_.clear();
    places_.clear();
    bytes_ = 0;
    is_cut_ = false;
  }
  std::size_t bytes() const override { return bytes_; }

 private:
  void set(OwnedSample& place, const Sample& sample) {
    place.set(sample, setting_.width);
    bytes_ += place.bytes();
  }

  void add_among(const Sample& sample) {
    const Row row{setting_.expired, sample.beside, sample.beside + setting_.fields};
    key_.clear();
    for (const Expr& name : setting_.call.among) {
      const Datum value = setting_.store.keep(evaluate(name, row));
      key_.emplace_back(value.kind, value.integer);
    }
    const auto [place, fresh] = places_.try_emplace(key_, best_.size());
    if (fresh) bytes_ += 96 + key_.size() * sizeof key_[0];
    if (fresh) return set(best_.emplace_back(), sample);
    if (is_preferred(setting_.call.reduce, sample, best_[place->second].get()))
      best_[place->second].set(sample, setting_.width);
  }

  void cut() {
    std::ranges::stable_sort(best_, [this](const OwnedSample& a, const OwnedSample& b) {
      return is_preferred(setting_.call.reduce, a.get(), b.get());
    });
    is_cut_ = best_.size() >= wanted_;
    if (is_cut_) best_.resize(wanted_);
    bytes_ = 0;
    for (const OwnedSample& each : best_) bytes_ += each.bytes();
  }

  using Key = std::vector<std::pair<Type, std::int64_t>>;
  const Setting setting_;
  const std::size_t wanted_;
  std::vector<OwnedSample> best_;
  bool is_cut_ = false;  // `best_` begins with `wanted_` samples in their order
  Key key_;
  std::map<Key, std::size_t> places_;
  std::size_t bytes_ = 0;
};

// Selects by the nearest rank, and does not interpolate.
class Percentile final : public Reducer {
 public:
  explicit Percentile(const Setting& setting) : setting_(setting) {}

  void add(const Sample& sample) override {
    samples_.push_back(setting_.store.keep(sample, setting_.width));
  }
  void finish(const Bucket&, std::vector<Sample>& out) override {
    const auto count = static_cast<double>(samples_.size());
    const double rank = std::floor(count * setting_.call.amount / 100 + 0.5);
    if (rank >= 1 && rank <= count) {
      const auto chosen = samples_.begin() + static_cast<std::ptrdiff_t>(rank) - 1;
      std::ranges::nth_element(samples_, chosen, std::bind_front(is_preferred, Reduce::min));
      out.push_back(*chosen);
    }
    samples_.clear();
  }
  std::size_t bytes() const override { return samples_.size() * sizeof(Sample); }

 private:
  const Setting setting_;
  std::vector<Sample> samples_;
};

// distinct, count(distinct) and mode
class Frequencies final : public Reducer {
 public:
  explicit Frequencies(const Setting& setting) : setting_(setting) {}

  void add(const Sample& sample) override {
    auto known = counts_.find(sample.value);
    if (known == counts_.end()) {
      order_.push_back(setting_.store.keep(sample.value));
      known = counts_.emplace(order_.back(), 0).first;
    }
    known->second += 1;
  }

  void finish(const Bucket& bucket, std::vector<Sample>& out) override {
    if (setting_.call.reduce == Reduce::distinct) {
      for (const Datum& value : order_) out.push_back({bucket.start, value});
    } else if (setting_.call.reduce == Reduce::count_distinct) {
      out.push_back({bucket.start, Datum::of_integer(std::ssize(order_))});
    } else {
      const auto count = [](const auto& each) { return each.second; };
      out.push_back({bucket.start, std::ranges::max_element(counts_, {}, count)->first});
    }
    counts_.clear();
    order_.clear();
  }
  std::size_t bytes() const override { return order_.size() * 80; }

 private:
  const Setting setting_;
  std::map<Datum, std::int64_t, bool (*)(const Datum&, const Datum&)> counts_{is_less};
  std::vector<Datum> order_;  // in which the values first came
};

// The area under straight lines between the values. As in InfluxDB, the area of empty buckets goes
// to the next bucket that has a value.
class Integral final : public Reducer {
 public:
  explicit Integral(double unit) : unit_(unit) {}

  void add(const Sample& sample) override { move_to(sample.time, sample.value.number()); }

  // A rollup has the area under steps. Straight lines add half a step for each change.
  void merge(const Sample& first, const series::Rollup& run) override {
    add(first);
    hour_end_ = nanos_of(series::whole_hours(run.times).last + 1);
    if (nanos_of(run.times.last) <= *time_) return;
    const auto micros = static_cast<double>(run.times.last - run.times.first);
    const double steps = static_cast<double>(std::max<std::uint64_t>(run.totals.count, 2) - 1);
    const double level = run.first.number() + run.area / micros +
                         (run.last.number() - run.first.number()) / 2 / steps;
    area_ += level * (span_to(nanos_of(run.times.last)) / unit_);
    time_ = nanos_of(run.times.last);
    value_ = run.last.number();
  }

  void finish(const Bucket& bucket, std::vector<Sample>& out) override {
    if (bucket.next != nullptr && bucket.next->time > *time_) {
      const std::int64_t end = std::min(std::max(bucket.end, hour_end_), bucket.next->time);
      const double slope = (bucket.next->value.number() - value_) / span_to(bucket.next->time);
      move_to(end, value_ + slope * span_to(end));
    }
    // The last bucket has no area if its only value is at its start.
    if (bucket.next != nullptr || time_ != bucket.start || bucket.end == TimeRange::kOpenMax)
      out.push_back({bucket.start, Datum::of_real(area_)});
    area_ = 0;
    if (bucket.next != nullptr) return;
    time_.reset();
    hour_end_ = TimeRange::kOpenMin;
  }

 private:
  double span_to(std::int64_t time) const {
    return static_cast<double>(static_cast<std::uint64_t>(time) -
                               static_cast<std::uint64_t>(*time_));
  }
  void move_to(std::int64_t time, double value) {
    if (time_ && time < *time_) return;  // a rollup has covered this time
    if (time_) area_ += 0.5 * (value + value_) * (span_to(time) / unit_);
    time_ = time;
    value_ = value;
  }

  const double unit_;
  std::optional<std::int64_t> time_;
  std::int64_t hour_end_ = TimeRange::kOpenMin;  // a bucket has all of its last expired hour
  double value_ = 0, area_ = 0;
};

}  // namespace

Datum reduce_totals(Reduce reduce, const series::Totals& totals, Type type) {
  if (reduce == Reduce::count) return Datum::of_integer(static_cast<std::int64_t>(totals.count));
  if (reduce == Reduce::mean) return Datum::of_real(totals.mean());
  if (reduce == Reduce::sum) {
    const auto exact = type == Type::integer ? totals.sum.mantissa(0) : std::nullopt;
    return exact ? Datum::of_integer(*exact) : Datum::of_real(totals.sum.value());
  }
  const Datum value = Datum::of_real(reduce == Reduce::min   ? totals.min
                                     : reduce == Reduce::max ? totals.max
                                                             : totals.max - totals.min);
  const Datum typed = converted(value, type);
  return typed.is_null() || typed.number() != value.real ? value : typed;
}

Datum SampleStore::keep(const Datum& value) {
  if (value.kind != Type::text) return value;
  const auto [text, fresh] = texts_.emplace(value.text());
  if (fresh) bytes_ += 64 + value.size;
  return Datum::of_text(*text);
}

Sample SampleStore::keep(const Sample& sample, std::size_t width) {
  if (sample.beside == nullptr) return {sample.time, keep(sample.value)};
  std::vector<Datum>& row = rows_.emplace_back(sample.beside, sample.beside + width);
  for (Datum& value : row) value = keep(value);
  bytes_ += 40 + width * sizeof(Datum);
  return {sample.time, keep(sample.value), row.data()};
}

void SampleStore::clear() {
  if (std::exchange(bytes_, 0) == 0) return;
  texts_ = {};
  rows_.clear();
}

std::unique_ptr<Reducer> Reducer::make(const Setting& setting) {
  using enum Reduce;
  const Reduce reduce = setting.call.reduce;
  if (reduce == median) return std::make_unique<OfNumbers>("median");
  if (reduce == stddev) return std::make_unique<OfNumbers>("stddev");
  if (reduce == integral) return std::make_unique<Integral>(setting.call.amount);
  if (reduce == percentile) return std::make_unique<Percentile>(setting);
  if (reduce == top || reduce == bottom) return std::make_unique<Ranking>(setting);
  if (reduce >= first) return std::make_unique<Best>(setting);
  if (reduce >= mode) return std::make_unique<Frequencies>(setting);
  return std::make_unique<OfTotals>(setting);
}

}  // namespace dunlin::influxql
