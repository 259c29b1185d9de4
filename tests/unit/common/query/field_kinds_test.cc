#include "common/query/field_kinds.h"

#include "common/query/query.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::query {
namespace {

class FieldKindsTest : public storage::fleet::FleetTest {
 protected:
  using Device = storage::fleet::Origin;

  // Writes 340 and 350. The field is in degrees if a token writes it.
  static void write(Device& device, std::uint64_t version, FieldKind kind,
                    const std::string& token = "") {
    const Field field{"heading", FieldType::int64, token.empty() ? "" : "deg", 0, kind};
    device.append(kControlTrack, {Define{version, version, {"boat", {field}}, token}});
    device.flush(kControlTrack);
    device.append(
        {storage::fleet::integers(version, {{kStart, {340}}, {kStart + kSecond, {350}}})});
    device.flush();
  }
  std::string chosen_for(const Device& device) {
    SeriesRequest request{{}, "boat"};
    request.default_to_auto();
    const Table table = Reader::open(path_).value().series(request).value();
    for (const SqlValues& row : table.rows) {
      if (row[SeriesColumn::node] == Value(device.node())) return std::get<std::string>(row.back());
    }
    return "";
  }
};

TEST_F(FieldKindsTest, ADeviceOrTokenCannotChangeTheKindOfAnother) {
  Device plain(*store_, 1), meter(*store_, 1), hostile(*store_, 1);
  write(plain, 1, FieldKind::unknown);
  write(plain, 2, FieldKind::unknown, "thief");
  write(meter, 1, FieldKind::direction);
  write(meter, 2, FieldKind::counter);
  write(meter, 3, FieldKind::unknown);
  write(hostile, 99, FieldKind::state);
  EXPECT_EQ(chosen_for(plain), "time_mean");
  EXPECT_EQ(chosen_for(meter), "increase");
  EXPECT_EQ(chosen_for(hostile), "last");
}

TEST_F(FieldKindsTest, ANewBoardInheritsKindsUntilItDeclaresItsOwn) {
  Device former(*store_, 1), present(*store_, 1);
  write(former, 7, FieldKind::counter);
  write(present, 1, FieldKind::unknown);
  auto tables = storage::Connection::open(folder_.file("tables.db"),
                                          SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
  ASSERT_TRUE(tables
                  ->run("CREATE TABLE fleet_replacements AS SELECT ?1 AS old_node, ?2 AS new_node,"
                        " 'boat' AS name, 1 AS time",
                        former.node(), present.node())
                  .ok());
  EXPECT_EQ(chosen_for(present), "increase");
  write(present, 2, FieldKind::state);
  EXPECT_EQ(chosen_for(present), "last");
}

}  // namespace
}  // namespace dunlin::query
