package rowfile

import (
	"fmt"
	"math/big"
	"strconv"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"
)

// Times have nine digits of the second, whatever the unit of their column is: so their texts sort as they do, also those of several files.
const (
	dateLayout  = "2006-01-02"
	clockLayout = "15:04:05.000000000"
	localLayout = dateLayout + "T" + clockLayout
	utcLayout   = localLayout + "Z"
)

// maxScale is more than programs write, and keeps a damaged file from asking for any number of digits.
const maxScale = 100

// valueText appends a value as text to dst.
type valueText func(dst []byte, v parquet.Value) []byte

// textOfType says how values of a type are written; docs/reference/bulkload.md lists it. A type whose bytes would mislead is refused.
func textOfType(t parquet.Type) (valueText, error) {
	logical := t.LogicalType()
	if logical == nil {
		if old := t.ConvertedType(); old != nil && *old == deprecated.Interval {
			return nil, notRead(t)
		}
		return plainText(t.Kind()), nil
	}
	switch l := logical.Value.(type) {
	case *format.TimestampType:
		return timestampText(l), nil
	case *format.TimeType:
		return clockText(l, t.Kind()), nil
	case *format.DateType:
		return dateText, nil
	case *format.DecimalType:
		if l.Scale < 0 || l.Scale > maxScale {
			return nil, notRead(t)
		}
		return decimalText(int(l.Scale), t.Kind()), nil
	case *format.IntType:
		if !l.IsSigned {
			return unsignedText(t.Kind()), nil
		}
	case *format.Float16Type:
		return nil, notRead(t)
	}
	return plainText(t.Kind()), nil
}

func notRead(t parquet.Type) error {
	return fmt.Errorf("values of type %s are not supported: write them as a string or a plain number", t)
}

// plainText is for values that are what they are stored as.
func plainText(kind parquet.Kind) valueText {
	switch kind {
	case parquet.Int96: // the way in which older programs write times
		return func(dst []byte, v parquet.Value) []byte { return int96Time(v.Int96()).AppendFormat(dst, utcLayout) }
	case parquet.Float: // never with an exponent, which a TTL could not have
		return func(dst []byte, v parquet.Value) []byte {
			return strconv.AppendFloat(dst, float64(v.Float()), 'f', -1, 32)
		}
	case parquet.Double:
		return func(dst []byte, v parquet.Value) []byte { return strconv.AppendFloat(dst, v.Double(), 'f', -1, 64) }
	case parquet.ByteArray, parquet.FixedLenByteArray:
		return func(dst []byte, v parquet.Value) []byte { return append(dst, v.ByteArray()...) }
	}
	return func(dst []byte, v parquet.Value) []byte { return fmt.Appendf(dst, "%v", v) }
}

func unsignedText(kind parquet.Kind) valueText {
	if kind == parquet.Int32 {
		return func(dst []byte, v parquet.Value) []byte { return strconv.AppendUint(dst, uint64(v.Uint32()), 10) }
	}
	return func(dst []byte, v parquet.Value) []byte { return strconv.AppendUint(dst, v.Uint64(), 10) }
}

// timestampText leaves out the zone where the column says that it has none.
func timestampText(l *format.TimestampType) valueText {
	layout := localLayout
	if l.IsAdjustedToUTC {
		layout = utcLayout
	}
	unit := l.Unit.Value.Duration()
	perSecond := int64(time.Second / unit)
	return func(dst []byte, v parquet.Value) []byte {
		n := v.Int64()
		return time.Unix(n/perSecond, n%perSecond*int64(unit)).UTC().AppendFormat(dst, layout)
	}
}

func dateText(dst []byte, v parquet.Value) []byte {
	return time.Unix(int64(v.Int32())*86400, 0).UTC().AppendFormat(dst, dateLayout)
}

// clockText is for times of a day.
func clockText(l *format.TimeType, kind parquet.Kind) valueText {
	unit := int64(l.Unit.Value.Duration())
	return func(dst []byte, v parquet.Value) []byte {
		n := v.Int64()
		if kind == parquet.Int32 {
			n = int64(v.Int32())
		}
		return time.Unix(0, n*unit).UTC().AppendFormat(dst, clockLayout)
	}
}

// decimalText writes all digits of the scale: 3600.00.
func decimalText(scale int, kind parquet.Kind) valueText {
	one := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)
	return func(dst []byte, v parquet.Value) []byte {
		var n *big.Int
		switch kind {
		case parquet.Int32:
			n = big.NewInt(int64(v.Int32()))
		case parquet.Int64:
			n = big.NewInt(v.Int64())
		default:
			n = signed(v.ByteArray())
		}
		return append(dst, new(big.Rat).SetFrac(n, one).FloatString(scale)...)
	}
}

// signed reads a big-endian number in two's complement.
func signed(b []byte) *big.Int {
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(len(b))*8))
	}
	return n
}

// int96Time: nanoseconds of the day, and the Julian day.
func int96Time(v deprecated.Int96) time.Time {
	const julianEpoch = 2440588
	nanos := int64(v[1])<<32 | int64(v[0])
	return time.Unix((int64(v[2])-julianEpoch)*86400, nanos).UTC()
}
